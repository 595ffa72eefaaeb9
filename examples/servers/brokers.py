"""Redis, RabbitMQ, Mosquitto and NATS of one's own."""

from __future__ import annotations

import json
import signal
import subprocess
import time

from servers import free_port
from servers.daemon import PASSWORD, Daemon, program

MESSAGE_BYTES_MAX = 100_000


class Redis(Daemon):
    def __init__(self) -> None:
        super().__init__("redis", program("redis-server", "redis-server"))
        settings = self.configure(
            "bind 127.0.0.1", f"port {self.port}", "appendonly yes", "appendfsync no", 'save ""',
            "user default off ~* +@all", f"user rainband on >{PASSWORD} ~* +@all", "tls-auth-clients no",
            f"tls-port {self.tls_port}", f"tls-cert-file {self.cert}", f"tls-key-file {self.key}",
        )  # fmt: skip
        self.argv.append(settings)

    def start(self) -> None:
        """It listens before it has loaded its data."""
        super().start()
        while self.process.poll() is None and "Ready to accept" not in self.log.read_text():
            time.sleep(0.02)


class Mosquitto(Daemon):
    """Nobody may use the topics below closed/."""

    ending = signal.SIGTERM  # it saves its sessions only now and then, and when it stops

    def __init__(self) -> None:
        super().__init__("mqtt", program("mosquitto", "mosquitto"))
        passwords = [program("mosquitto_passwd", "mosquitto"), "-c", "-b", "passwords", "rainband", PASSWORD]
        subprocess.run(passwords, cwd=self.directory, check=True)
        (self.directory / "rights").write_text("user rainband\ntopic deny closed/#\ntopic #\n")
        settings = self.configure(
            "user root",  # which counts only if root starts it
            "password_file passwords", "acl_file rights", "persistence true", "max_queued_messages 1000000",
            f"max_packet_size {MESSAGE_BYTES_MAX}", "set_tcp_nodelay true", f"listener {self.port} 127.0.0.1",
            f"listener {self.tls_port} 127.0.0.1", f"certfile {self.cert}", f"keyfile {self.key}",
            f"message_size_limit {MESSAGE_BYTES_MAX // 2}",  # which, unlike the other limit, clients are not told
        )  # fmt: skip
        self.argv += ["-c", settings]


class RabbitMq(Daemon):
    """It has its own port mapper, because Erlang would leave one behind."""

    def __init__(self) -> None:
        super().__init__("amqp", program("rabbitmq-server", "rabbitmq-server"))
        home, mapper_port = self.directory, free_port()
        settings = self.configure(
            "default_user = rainband", f"default_pass = {PASSWORD}", f"max_message_size = {MESSAGE_BYTES_MAX}",
            f"listeners.tcp.1 = 127.0.0.1:{self.port}", f"listeners.ssl.1 = 127.0.0.1:{self.tls_port}",
            f"ssl_options.certfile = {self.cert}", f"ssl_options.keyfile = {self.key}",
        )  # fmt: skip
        own = {
            "CONFIG_FILE": settings, "NODENAME": "rabbit@localhost", "DIST_PORT": free_port(), "LOGS": "-",
            "MNESIA_BASE": home / "data", "LOG_BASE": home, "ENABLED_PLUGINS_FILE": home / "plugins",
            "CONF_ENV_FILE": home / "none", "ADVANCED_CONFIG_FILE": home / "none.config",
        }  # fmt: skip
        self.environment |= {f"RABBITMQ_{name}": str(value) for name, value in own.items()} | {
            "HOME": str(home), "ERL_EPMD_PORT": str(mapper_port), "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_FLAGS": "+sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}",
            "RUNNING_UNDER_SYSTEMD": "true",  # so that its script becomes the server, instead of its parent
        }  # fmt: skip
        self.mapper = self.run([program("epmd", "rabbitmq-server")], mapper_port)

    def close(self) -> None:
        super().close()
        self.mapper.kill()
        self.mapper.wait()


class Nats(Daemon):
    """JetStream, with one port for both URLs. `settings` take effect at the next `start` or `reload`."""

    def __init__(self) -> None:
        super().__init__("nats", program("nats-server", "nats-server"))
        self.tls_port = self.port
        self.tls_url = self.url.replace("nats://", "tls://")
        self.settings: dict[str, object] = {
            "listen": f"127.0.0.1:{self.port}",
            "jetstream": {"store_dir": "data"},
            "max_payload": MESSAGE_BYTES_MAX,
            "authorization": {"user": "rainband", "password": PASSWORD},
            "tls": {"cert_file": self.cert, "key_file": self.key, "timeout": 10},
            "allow_non_tls": True,
        }
        self.argv += ["--config", self.configure()]

    def start(self) -> None:
        self._write_settings()
        super().start()

    def reload(self) -> None:
        self._write_settings()
        self.process.send_signal(signal.SIGHUP)

    def _write_settings(self) -> None:
        self.configure(*[f"{name}: {json.dumps(value)}" for name, value in self.settings.items()])
