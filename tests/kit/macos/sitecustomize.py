"""A stand-in for macOS. With this folder on PYTHONPATH, the project's code finds none of Linux's own interfaces.

The kernel, the disk and the compiled libraries remain those of Linux, so other packages must still see Linux.
`tools/as_mac_user.py` runs a command with it.
"""

import errno
import os
import select
import sys
from collections import namedtuple
from importlib import import_module
from importlib.machinery import PathFinder
from pathlib import Path

LINUX_NAMES = {
    "fcntl": "F_GETPIPE_SZ F_SETPIPE_SZ",
    "os": """O_DIRECT O_NOATIME O_PATH O_TMPFILE copy_file_range eventfd fdatasync getrandom getxattr listxattr
        memfd_create pidfd_open pipe2 posix_fadvise posix_fallocate sched_getaffinity sched_setaffinity setns setxattr
        splice unshare""",
    "resource": "RUSAGE_THREAD prlimit",
    "select": "POLLRDHUP epoll",
    "signal": "SIGRTMAX SIGRTMIN pidfd_send_signal sigtimedwait sigwaitinfo",
    "socket": "SOCK_CLOEXEC SOCK_NONBLOCK SO_PEERCRED TCP_CORK TCP_KEEPIDLE TCP_QUICKACK TCP_USER_TIMEOUT",
    "time": "CLOCK_BOOTTIME pthread_getcpuclockid",
}
PROJECT_MODULES = ("rainband", "benchmarks", "kit.", "tests.", "unit.", "test_")
FILE_EVENTS = frozenset({"open", "os.listdir", "os.scandir"})
LINUX_FOLDERS = ("/proc", "/sys/")
Memory = namedtuple("Memory", "rss vms")


def is_project_code(frame):
    while frame is not None and str(frame.f_globals.get("__name__")).startswith("pathlib"):
        frame = frame.f_back
    return frame is not None and str(frame.f_globals.get("__name__")).startswith(PROJECT_MODULES)


def get_sys_attribute(name):
    if name == "platform":
        return "darwin" if is_project_code(sys._getframe().f_back) else "linux"
    raise AttributeError(f"module 'sys' has no attribute {name!r}")


def fail_with(number):
    raise OSError(number, os.strerror(number))


def refuse_linux_calls(event, arguments):
    if event in FILE_EVENTS:
        if str(arguments[0]).startswith(LINUX_FOLDERS) and is_project_code(sys._getframe().f_back):
            fail_with(errno.ENOENT)
    elif event == "socket.bind" and arguments[1]:
        start = arguments[1][0]
        if start in ("\0", 0):  # an abstract Unix socket
            fail_with(errno.ENOENT)
        if str(start).startswith("127.") and start != "127.0.0.1":
            fail_with(errno.EADDRNOTAVAIL)


def exists_on_macos(path, exists=Path.exists, **options):
    return not str(path).startswith(LINUX_FOLDERS) and exists(path, **options)


def restrict_psutil(psutil):
    def deny(*_, **__):
        raise psutil.AccessDenied

    linux_process = psutil._psplatform.Process
    read_memory = linux_process.memory_info
    linux_process.memory_info = lambda process: Memory(*read_memory(process)[:2])
    linux_process.memory_full_info = deny
    psutil.net_connections = deny
    for name in {"cpu_affinity", "io_counters", "ionice", "memory_maps", "rlimit"} & vars(psutil.Process).keys():
        delattr(psutil.Process, name)


class PsutilHook:
    """Restricts psutil when it is first imported, because some tests check that it is not."""

    def find_spec(self, name, path=None, target=None):
        spec = PathFinder.find_spec(name) if name == "psutil" else None
        if spec is not None:
            load = spec.loader.exec_module

            def load_restricted(module):
                load(module)
                restrict_psutil(module)

            spec.loader.exec_module = load_restricted
        return spec


if sys.platform == "linux":
    for module_name, names in LINUX_NAMES.items():
        for linux_name in names.split():
            vars(import_module(module_name)).pop(linux_name, None)
    if hasattr(os, "process_cpu_count"):
        os.process_cpu_count = os.cpu_count
    Path.exists = exists_on_macos
    select.PIPE_BUF = 512
    import_module("selectors").DefaultSelector = import_module("selectors").PollSelector
    sys.meta_path.insert(0, PsutilHook())
    sys.addaudithook(refuse_linux_calls)
    sys.__getattr__ = get_sys_attribute
    del sys.platform
