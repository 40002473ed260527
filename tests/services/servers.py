"""Real servers on free ports of 127.0.0.1, without telemetry and without checks for updates."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import pwd
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from services import installation

from replicated_exchange.embedded.ports import free_port
from replicated_exchange.exchange.folders.certificates import issue, make_authority, save
from replicated_exchange.harness.deadlines import scaled

HOST = "127.0.0.1"
_JAVA_SECURITY = "org.apache.kafka.common.security"
START_S = 60.0
_WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Server:
    """A process with a temporary folder. Its ports and its data survive `kill` and `start`."""

    variables: dict[str, str] = {}

    def __init__(self) -> None:
        # Other users cannot enter pytest's folders, and PostgreSQL refuses to run as root.
        self.folder = Path(tempfile.mkdtemp(prefix=f"exchange-{type(self).__name__.lower()}-"))
        self.host, self.port = HOST, free_port()
        self.process: subprocess.Popen[bytes] | None = None
        self._as_user: dict[str, Any] = {}
        self._numbers = itertools.count(1)

    def command_line(self) -> list[object]:
        raise NotImplementedError

    def is_ready(self) -> bool:
        raise NotImplementedError

    def start(self, wait: bool = True) -> None:
        """Start the server unless it runs, and wait until it serves."""
        if self.process is None:
            # No proxy and no credentials of the user reach a server.
            kept = ("PATH", "EXCHANGE_TEST_OWNER")
            variables = {name: os.environ[name] for name in kept if name in os.environ}
            with (self.folder / "log").open("wb") as log:
                self.process = subprocess.Popen(
                    [str(word) for word in self.command_line()],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    cwd=self.folder,
                    env=variables | {"HOME": str(self.folder)} | self.variables,
                    **self._as_user,
                )
        deadline_s = time.monotonic() + scaled(START_S)
        while wait and not self._answers():
            is_starting = self.process.poll() is None and time.monotonic() < deadline_s
            assert is_starting, f"{type(self).__name__} has not started:\n{self.log()[-3000:]}"
            time.sleep(0.05)

    def kill(self) -> None:
        """kill -9, and wait until the process has ended."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def restart(self) -> None:
        """kill -9, and start again."""
        self.kill()
        self.start()

    @contextlib.contextmanager
    def away(self) -> Iterator[None]:
        """The server is killed before the block, and serves again after it, also after an error."""
        self.kill()
        try:
            yield
        finally:
            self.start()

    def close(self) -> None:
        self.kill()
        shutil.rmtree(self.folder)

    def log(self) -> str:
        """The output since the last start."""
        return (self.folder / "log").read_text(errors="replace")

    def _answers(self) -> bool:
        try:
            return self.is_ready()
        except OSError:
            return False


class Postgres(Server):
    """PostgreSQL with one superuser, who needs a password."""

    user, password = "exchange", "password-of-the-tests"

    def __init__(self) -> None:
        self.programs = installation.postgres_programs()
        super().__init__()
        self.password_file = self.folder / "password"
        self.password_file.write_text(self.password + "\n")
        self.password_file.chmod(0o600)
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            self._as_user = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
            for path in (self.folder, self.password_file):
                os.chown(path, nobody.pw_uid, nobody.pw_gid)
        options = "--pgdata=data --auth=scram-sha-256 --encoding=UTF8 --no-locale --no-sync"
        line = [self.programs / "initdb", *options.split(), "-U", self.user, "--pwfile=password"]
        subprocess.run(
            line, cwd=self.folder, check=True, stdout=subprocess.DEVNULL, **self._as_user
        )

    def command_line(self) -> list[object]:
        # Shared memory in files of the folder leaves nothing in /dev/shm after a kill.
        settings = ("unix_socket_directories=", "dynamic_shared_memory_type=mmap")
        line = [self.programs / "postgres", "-D", "data", "-h", HOST, "-p", self.port]
        return line + [f"--{setting}" for setting in settings]

    def is_ready(self) -> bool:
        return "ready to accept connections" in self.log()

    def kill(self) -> None:
        """kill -9 of the server and of all its backends, each of which has its own session."""
        if self.process is None or self.process.poll() is not None:
            return super().kill()
        pid = self.process.pid
        os.kill(pid, signal.SIGSTOP)
        os.waitid(os.P_PID, pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        listed = subprocess.run(["pgrep", "-P", str(pid)], capture_output=True, check=False)
        backends = listed.stdout.decode().split()
        for backend in backends:
            os.kill(int(backend), signal.SIGKILL)
        # A new server refuses to start while a backend holds the old one's shared memory.
        while any(_has_memory(backend) for backend in backends):
            time.sleep(0.01)
        return super().kill()

    def url(self, database: str = "postgres", with_password: bool = True) -> str:
        login = f"{self.user}:{self.password}" if with_password else self.user
        return f"postgresql://{login}@{HOST}:{self.port}/{database}"

    def new_database(self) -> str:
        """Create an empty database, and return its name."""
        import psycopg  # noqa: PLC0415  an extra

        name = f"test_{next(self._numbers)}"
        with psycopg.connect(self.url(), autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE {name}")
        return name


class PgBouncer(Server):
    """PgBouncer before all databases of a server. Its server connections take turns."""

    def __init__(self, server: Postgres, mode: str = "transaction") -> None:
        installed = installation.installed(installation.PGBOUNCER)
        super().__init__()
        self._server, self._as_user = server, server._as_user
        # It refuses to run as root too, and another user may not be able to enter the cache.
        shutil.copy(installed / "usr" / "sbin" / "pgbouncer", self.folder)
        for library in installed.glob("usr/lib/*/*.so.*"):
            shutil.copy(library, self.folder)
        self.variables = {"LD_LIBRARY_PATH": str(self.folder)}
        (self.folder / "users").write_text(f'"{server.user}" "{server.password}"\n')
        (self.folder / "pgbouncer.ini").write_text(
            f"[databases]\n* = host={HOST} port={server.port}\n[pgbouncer]\n"
            f"listen_addr = {HOST}\nlisten_port = {self.port}\nunix_socket_dir =\n"
            f"auth_type = plain\nauth_file = users\npool_mode = {mode}\nserver_round_robin = 1\n"
        )
        if self._as_user:
            for path in (self.folder, *self.folder.iterdir()):
                os.chown(path, self._as_user["user"], self._as_user["group"])

    def command_line(self) -> list[object]:
        return [self.folder / "pgbouncer", "pgbouncer.ini"]

    def is_ready(self) -> bool:
        return "process up" in self.log()

    def url(self, database: str, with_password: bool = True) -> str:
        return self._server.url(database, with_password).replace(
            f":{self._server.port}/", f":{self.port}/"
        )


def _has_memory(pid: str) -> bool:
    try:
        return not Path("/proc", pid, "statm").read_text().startswith("0 ")
    except OSError:
        return False


class Kafka(Server):
    """Apache Kafka: one process that is broker and KRaft controller.

    `address` is open. `secure_address` needs TLS, a client certificate and a login by SASL; the
    folder has ca.pem, client.pem, client.key and the file `password`."""

    user, password = "exchange", "password-of-the-tests"

    def __init__(self) -> None:
        self._installed = installation.installed(installation.KAFKA)
        super().__init__()
        self.address = f"{HOST}:{self.port}"
        shutil.copytree(self._installed / "empty", self.folder / "data")
        controller, self.secure_address = (f"{HOST}:{free_port()}" for _ in range(2))
        listeners = f"PLAINTEXT://{self.address},SASL_SSL://{self.secure_address}"
        settings = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "log.dirs": self.folder / "data",
            "listeners": f"{listeners},CONTROLLER://{controller}",
            "listener.security.protocol.map": (
                "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT"
            ),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{controller}",
            "auto.create.topics.enable": "false",
            "offsets.topic.num.partitions": 1,
            "offsets.topic.replication.factor": 1,
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.replication.factor": 1,
            "transaction.state.log.min.isr": 1,
            "group.initial.rebalance.delay.ms": 0,
            "log.cleaner.dedupe.buffer.size": 2 << 20,
            "log.index.size.max.bytes": 1 << 20,
            "num.network.threads": 1,
            "num.io.threads": 2,
            "background.threads": 2,
            # A killed broker can register again only when its session has expired.
            "broker.heartbeat.interval.ms": 500,
            "broker.session.timeout.ms": 3000,
        }
        lines = (f"{name}={value}\n" for name, value in (settings | self._security()).items())
        (self.folder / "server.properties").write_text("".join(lines))

    def _security(self) -> dict[str, object]:
        authority = make_authority()
        save(authority, self.folder, "ca")
        save(issue(authority, "broker", serves_members=True), self.folder, "broker")
        save(issue(authority, "client"), self.folder, "client")
        pair = [(self.folder / f"broker.{ending}").read_text() for ending in ("key", "pem")]
        (self.folder / "keystore.pem").write_text("".join(pair))
        (self.folder / "password").write_text(self.password + "\n")
        (self.folder / "password").chmod(0o600)
        plain = f'plain.PlainLoginModule required user_{self.user}="{self.password}";'
        modules = {"plain": plain, "scram-sha-512": "scram.ScramLoginModule required;"}
        return {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.folder / "keystore.pem",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.folder / "ca.pem",
            "listener.name.sasl_ssl.ssl.client.auth": "required",
            "sasl.enabled.mechanisms": ",".join(modules).upper(),
        } | {
            f"listener.name.sasl_ssl.{name}.sasl.jaas.config": f"{_JAVA_SECURITY}.{module}"
            for name, module in modules.items()
        }

    def command_line(self) -> list[object]:
        return [
            *("java", *installation.QUICK_JAVA, "-Xms128m", "-Xmx384m"),
            f"-Djava.io.tmpdir={self.folder}",
            "-Djava.net.preferIPv4Stack=true",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
            "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info",
            *("-cp", self._installed / "libs" / "*", "kafka.Kafka", "server.properties"),
        ]

    def is_ready(self) -> bool:
        return "Kafka Server started" in self.log()

    def new_prefix(self) -> str:
        """A start of topic names that no other test uses."""
        return f"test{next(self._numbers)}"


class S3(Server):
    """MinIO, which has versions, object lock and conditional writes."""

    access_key, secret_key, region = "exchange-tests", "secret-key-of-the-tests", "us-east-1"
    variables = {
        "MINIO_ROOT_USER": access_key,
        "MINIO_ROOT_PASSWORD": secret_key,
        "MINIO_UPDATE": "off",
        "MINIO_CALLHOME_ENABLE": "off",
        "MINIO_BROWSER": "off",
    }

    def __init__(self) -> None:
        self._program = installation.installed(installation.CONDA) / "bin" / "minio"
        super().__init__()
        self.endpoint = f"http://{HOST}:{self.port}"

    def command_line(self) -> list[object]:
        return [self._program, "server", "--quiet", "--address", f"{HOST}:{self.port}", "data"]

    def is_ready(self) -> bool:
        with _WITHOUT_PROXY.open(f"{self.endpoint}/minio/health/cluster", timeout=5):
            return True

    def client(self, service: str = "s3") -> Any:
        """A client of boto3 that has its endpoint and keys, and looks for no others."""
        os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
        import boto3  # noqa: PLC0415  an extra
        from botocore.config import Config  # noqa: PLC0415

        session = boto3.Session(self.access_key, self.secret_key, region_name=self.region)
        config = Config(s3={"addressing_style": "path"}, proxies={}, defaults_mode="standard")
        return session.client(service, endpoint_url=self.endpoint, config=config)

    def temporary_keys(self, policy: str = "") -> dict[str, Any]:
        """The credentials of a role, which has all rights or those of a policy."""
        role = {"RoleArn": "arn:aws:iam::123456789012:role/test", "RoleSessionName": "test"}
        with contextlib.closing(self.client("sts")) as client:
            answer = client.assume_role(**role, **({"Policy": policy} if policy else {}))
        return answer["Credentials"]

    def new_bucket(self, object_lock: bool = True) -> str:
        """Create an empty bucket, and return its name."""
        name = f"test-{next(self._numbers)}"
        with contextlib.closing(self.client()) as client:
            client.create_bucket(Bucket=name, ObjectLockEnabledForBucket=object_lock)
        return name


class Mailpit(Server):
    """A mail server that keeps all messages. `port` is SMTP; `options` are added at each start."""

    def __init__(self, *options: object) -> None:
        self._program = installation.installed(installation.CONDA) / "bin" / "mailpit"
        super().__init__()
        self.options, self.http_port = options, free_port()

    def command_line(self) -> list[object]:
        return [
            *(self._program, "--disable-version-check", "--smtp-disable-rdns", "--enable-chaos"),
            *("--database", self.folder / "mail.db", "--max", 0),
            *("--smtp", f"{HOST}:{self.port}", "--listen", f"{HOST}:{self.http_port}"),
            *self.options,
        ]

    def is_ready(self) -> bool:
        socket.create_connection((HOST, self.port), timeout=5).close()
        return self.api("messages") is not None

    def api(self, path: str, method: str = "GET", body: object = None) -> Any:
        """The answer of /api/v1/PATH: decoded if it is JSON, else bytes."""
        request = urllib.request.Request(
            f"http://{HOST}:{self.http_port}/api/v1/{path}",
            None if body is None else json.dumps(body).encode(),
            {"Content-Type": "application/json"},
            method=method,
        )
        with _WITHOUT_PROXY.open(request, timeout=scaled(10)) as answer:
            is_json = answer.headers.get_content_type() == "application/json"
            return json.load(answer) if is_json else answer.read()


class Jaeger(Server):
    """Jaeger in one process, which keeps spans in memory. `port` takes Zipkin's JSON."""

    def __init__(self) -> None:
        self._program = installation.installed(installation.JAEGER) / "bin" / "jaeger-all-in-one"
        super().__init__()
        self.url = f"http://{HOST}:{self.port}"
        # Each listener is named, because its default is a fixed port on all interfaces.
        listeners = (
            *("admin.http.", "http-server.", "query.http-server.", "query.grpc-server."),
            *("collector.http-server.", "collector.grpc-server."),
            *("processor.jaeger-binary.server-", "processor.jaeger-compact.server-"),
            "processor.zipkin-compact.server-",
        )
        self._addresses = {name: f"{HOST}:{free_port()}" for name in listeners}
        # Jaeger would send the spans of its own queries to the default port of an agent.
        agent_port = self._addresses["processor.jaeger-compact.server-"].rpartition(":")[2]
        self.variables = {
            "JAEGER_DISABLED": "true",
            "JAEGER_AGENT_HOST": HOST,
            "JAEGER_AGENT_PORT": agent_port,
        }

    def command_line(self) -> list[object]:
        return [
            *(self._program, f"--collector.zipkin.host-port={HOST}:{self.port}"),
            f"--reporter.grpc.host-port={self._addresses['collector.grpc-server.']}",
            *(f"--{name}host-port={address}" for name, address in self._addresses.items()),
        ]

    def is_ready(self) -> bool:
        socket.create_connection((HOST, self.port), timeout=5).close()
        return self.api("services") is not None

    def api(self, path: str) -> list[Any]:
        """The `data` of the query service's answer to /api/PATH."""
        url = f"http://{self._addresses['query.http-server.']}/api/{path}"
        with _WITHOUT_PROXY.open(url, timeout=scaled(10)) as answer:
            return json.load(answer)["data"] or []


class OpenIdProvider(Server):
    """npm's oidc-provider with HTTPS. Any name and password log in, and the name is the subject.
    Its host is localhost, so a browser treats it as another site than a page at 127.0.0.1."""

    client_id, client_secret = "exchange", "secret: of+the&tests"

    def __init__(self) -> None:
        self._programs = installation.installed(installation.PROVIDER)
        super().__init__()
        self.issuer = f"https://localhost:{self.port}"
        self.redirect_uris: list[str] = []
        """Those of the client; they count from the next start."""
        authority = make_authority()
        save(authority, self.folder, "ca")
        save(issue(authority, "localhost", serves_members=True), self.folder, "server")
        self.authority, self.secret_file = self.folder / "ca.pem", self.folder / "secret"
        self.secret_file.write_text(self.client_secret + "\n")
        self.secret_file.chmod(0o600)
        (self.folder / "node_modules").symlink_to(self._programs / "provider" / "node_modules")
        shutil.copy(Path(__file__).with_name("provider.mjs"), self.folder)

    def command_line(self) -> list[object]:
        client = {"client_id": self.client_id, "client_secret": self.client_secret}
        client_text = json.dumps(client | {"redirect_uris": self.redirect_uris})
        return [self._programs / "bin" / "node", "provider.mjs", self.issuer, client_text]

    def is_ready(self) -> bool:
        socket.create_connection((HOST, self.port), timeout=5).close()
        return True


class Nginx(Server):
    """nginx with the servers of `site`, which are moved from port 443 to a free one. Their files
    in /etc/ssl/exchange are replaced by a certificate for `hosts`."""

    def __init__(self, site: str, hosts: list[str]) -> None:
        self._program = installation.nginx()
        super().__init__()
        authority, self.authority = make_authority(), self.folder / "ca.pem"
        save(authority, self.folder, "ca")
        save(issue(authority, hosts[0], serves_members=True, hosts=hosts[1:]), self.folder, "site")
        site = site.replace("listen 443", f"listen {HOST}:{self.port}")
        site = site.replace("/etc/ssl/exchange", str(self.folder))
        kinds = "client_body", "proxy", "fastcgi", "uwsgi", "scgi"
        folders = "".join(f"{kind}_temp_path {kind};\n" for kind in kinds)
        (self.folder / "nginx.conf").write_text(
            "daemon off; master_process off; pid nginx.pid; events {}\n"
            f"http {{\naccess_log off;\n{folders}{site}}}\n"
        )

    def command_line(self) -> list[object]:
        return [self._program, "-p", self.folder, "-c", "nginx.conf", "-e", "stderr"]

    def is_ready(self) -> bool:
        socket.create_connection((HOST, self.port), timeout=5).close()
        return True
