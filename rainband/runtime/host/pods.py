"""What a daemon knows about the Kubernetes pod that it runs in."""

from __future__ import annotations

import os


def is_in_pod() -> bool:
    """Whether this process runs in a pod. The kubelet sets this variable in every container."""
    return "KUBERNETES_SERVICE_HOST" in os.environ


def read_revision() -> str:
    """Return the Helm chart's digest of this pod's template, or "". Its hook uses that to wait for a rollout."""
    return os.environ.get("RAINBAND_POD_REVISION", "")
