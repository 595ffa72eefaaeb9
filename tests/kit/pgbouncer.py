"""PgBouncer in transaction pooling mode, in front of a test's PostgreSQL."""

import shutil
import subprocess

from servers import free_port
from servers.daemon import ServerProcess, program, wait_for_port

SETTINGS = """
[databases]
postgres = host=127.0.0.1 port={server_port}

[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = trust
auth_file = users.txt
pool_mode = transaction
default_pool_size = 2
server_round_robin = 1
"""


class PgBouncer(ServerProcess):
    """Its clients share two server connections, which take turns. Like PostgreSQL, it refuses to run as root."""

    def __init__(self, postgres):
        self.executable = program("pgbouncer", "pgbouncer")
        super().__init__("pgbouncer")
        self.user = postgres.user
        self.port = free_port()
        self.url = f"postgresql://rainband@127.0.0.1:{self.port}/postgres"
        (self.directory / "pgbouncer.ini").write_text(SETTINGS.format(server_port=postgres.port, port=self.port))
        (self.directory / "users.txt").write_text('"rainband" ""\n')
        if self.user is not None:
            shutil.chown(self.directory, self.user)

    def start(self):
        log = self.directory / "log"
        with log.open("wb") as output:
            self.process = subprocess.Popen(
                [self.executable, "pgbouncer.ini"],
                cwd=self.directory,
                user=self.user,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        wait_for_port(self.port, self.process, log)
