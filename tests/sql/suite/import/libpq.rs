//! URLs and variables mean to our commands what they mean to libpq.

use std::collections::BTreeSet;
use std::ffi::{CStr, CString, c_char, c_int};

use quorate_sql_client::{Class, Connection, Identity, PARAMETERS};
use sql_tests::cluster::{connect, rows};
use sql_tests::postgres::Postgres;
use sql_tests::programs::{command, output};
use testkit::process::run;
use testkit::unprivileged::Home;

const PAGE: &str = include_str!("../../../../docs/sql-operations/name-a-cluster.md");
const USES_TLS: &str = "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()";

#[test]
fn the_manual_has_each_name_in_its_class() {
    for heading in ["obeyed", "refused", "without effect"] {
        let row = PAGE.lines().find(|line| line.starts_with(&format!("| {heading} |"))).unwrap();
        let listed = BTreeSet::from_iter(row.split('`').skip(1).step_by(2));
        let members = PARAMETERS.iter().filter(|parameter| match parameter.class {
            Class::Obeyed => heading == "obeyed",
            Class::Refused { .. } => heading == "refused",
            Class::Tunes => heading == "without effect",
        });
        assert_eq!(listed, members.flat_map(|it| [it.keyword, it.variable]).flatten().collect());
    }
}

/// An element of the result of `PQconndefaults`.
#[repr(C)]
struct ConnectionOption {
    keyword: *const c_char,
    variable: *const c_char,
    _texts: [*const c_char; 4],
    _width: c_int,
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn each_parameter_of_libpq_has_a_class() {
    let directory = output(command("pg_config --libdir")).await;
    let name = if cfg!(target_os = "macos") { "libpq.5.dylib" } else { "libpq.so.5" };
    let path = CString::new(format!("{}/{name}", directory.trim())).unwrap();
    let mut count = 0;
    // SAFETY: the function and its result have these types in libpq-fe.h. The list ends with an
    // element without a keyword, and is never freed.
    unsafe {
        let library = libc::dlopen(path.as_ptr(), libc::RTLD_NOW);
        assert!(!library.is_null(), "cannot load {path:?}");
        let symbol = libc::dlsym(library, c"PQconndefaults".as_ptr());
        assert!(!symbol.is_null());
        let defaults: extern "C" fn() -> *const ConnectionOption = std::mem::transmute(symbol);
        let text =
            |it: *const c_char| (!it.is_null()).then(|| CStr::from_ptr(it).to_str().unwrap());
        let options = defaults();
        while let Some(keyword) = text((*options.add(count)).keyword) {
            let ours = PARAMETERS.iter().find(|parameter| parameter.keyword == Some(keyword));
            let variable = text((*options.add(count)).variable);
            assert_eq!(ours.map(|parameter| parameter.variable), Some(variable), "{keyword}");
            count += 1;
        }
    }
    assert!(count > 40, "{count}");
}

/// PostgreSQL with TLS, and an authority `ca.crt` for its certificates.
struct Server {
    postgres: Postgres,
    files: Home,
}

impl Server {
    async fn start() -> Self {
        let server = Self { postgres: Postgres::start(0, "").await, files: Home::create() };
        server.openssl("req -x509 -nodes -subj /CN=authority -keyout ca.key -out ca.crt").await;
        server
    }

    async fn openssl(&self, line: &str) {
        output(self.files.adopt(command(&format!("openssl {line}")))).await;
    }

    /// Restarts with a certificate for this common name, and with one rule of access.
    async fn serve(&mut self, name: &str, extension: &str, rule: &str) {
        let files = self.files.path().display().to_string();
        self.openssl(&format!("req -new -nodes -subj /CN={name} -keyout key -out csr")).await;
        std::fs::write(format!("{files}/extensions"), extension).unwrap();
        self.openssl("x509 -req -in csr -CA ca.crt -CAkey ca.key -extfile extensions -out crt")
            .await;
        std::fs::write(format!("{files}/rules"), format!("{rule} all all all trust")).unwrap();
        let settings = format!(
            "--listen-addresses=localhost --ssl=on --ssl-cert-file={files}/crt \
             --ssl-key-file={files}/key --hba-file={files}/rules"
        );
        self.postgres.crash(&settings).await;
    }

    /// Whether psql and our client both get in, and then use TLS.
    async fn expect(&self, host: &str, query: &str, expected: Option<&str>) {
        let query = query.replace("CA", &self.files.path().join("ca.crt").to_string_lossy());
        let url = format!("postgres://postgres@{host}:{}/postgres?{query}", self.postgres.port);
        let mut psql = self.files.adopt(command("psql -wXAt"));
        psql.args([&url, "-c", USES_TLS]);
        assert_eq!(run(psql).await.stdout.lines().next(), expected, "psql: {url}");
        let ours = match Connection::open(&url.parse().unwrap()).await {
            Ok(mut session) => Ok(rows(&mut session, USES_TLS).await.remove(0)),
            Err(error) => Err(error),
        };
        assert_eq!(ours.as_deref().ok(), expected, "{url}: {ours:?}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn only_prefer_falls_back_from_tls() {
    let mut server = Server::start().await;
    server.serve("other", "basicConstraints=CA:FALSE", "hostnossl").await;
    for (query, expected) in [
        ("", Some("f")),
        ("sslmode=allow", Some("f")),
        ("sslmode=require", None),
        ("channel_binding=require", None),
    ] {
        server.expect("127.0.0.1", query, expected).await;
    }
    server.serve("other", "basicConstraints=CA:FALSE", "host").await;
    server.expect("127.0.0.1", "", Some("t")).await;
    // Neither client can agree with the server on a cipher.
    let session = &mut connect(server.postgres.port).await;
    rows(session, "ALTER SYSTEM SET ssl_max_protocol_version = 'TLSv1.2'").await;
    rows(session, "ALTER SYSTEM SET ssl_ciphers = 'ECDHE-ECDSA-AES128-GCM-SHA256'").await;
    server.serve("other", "basicConstraints=CA:FALSE", "host").await;
    server.expect("127.0.0.1", "", Some("f")).await;
    server.expect("127.0.0.1", "sslmode=require", None).await;
    for (mode, is_answered) in [("prefer", true), ("require", false)] {
        let url = format!("postgres://127.0.0.1:{}?sslmode={mode}", server.postgres.port);
        assert_eq!(Identity::of(&url.parse().unwrap()).await.is_ok(), is_answered, "{mode}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_common_name_counts_without_an_alternative_name_of_its_kind() {
    let mut server = Server::start().await;
    for (host, name, extension, expected) in [
        ("127.0.0.1", "127.0.0.1", "basicConstraints=CA:FALSE", Some("t")),
        ("localhost", "LocalHost", "basicConstraints=CA:FALSE", Some("t")),
        ("127.0.0.1", "127.0.0.2", "basicConstraints=CA:FALSE", None),
        ("127.0.0.1", "127.0.0.1", "subjectAltName=DNS:other", Some("t")),
        ("127.0.0.1", "127.0.0.1", "subjectAltName=IP:127.0.0.2", None),
        ("localhost", "localhost", "subjectAltName=DNS:other", None),
        ("127.0.0.1", "other", "subjectAltName=IP:127.0.0.1", Some("t")),
    ] {
        server.serve(name, extension, "host").await;
        server.expect(host, "sslmode=verify-full&sslrootcert=CA", expected).await;
        server.expect(host, "sslmode=verify-ca&sslrootcert=CA", Some("t")).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn the_authorities_in_the_home_directory_apply() {
    let mut server = Server::start().await;
    server.serve("other", "basicConstraints=CA:FALSE", "host").await;
    server.openssl("req -x509 -nodes -subj /CN=stranger -keyout other.key -out other.crt").await;
    let (files, home) = (server.files.path(), tempfile::tempdir().unwrap());
    let trusted = home.path().join(".postgresql/root.crt");
    std::fs::create_dir(trusted.parent().unwrap()).unwrap();
    let connect = async |program: &str, mode: &str| {
        let url = format!("postgres://postgres@127.0.0.1:{}?sslmode={mode}", server.postgres.port);
        let mut client = match program {
            "psql" => command("psql -wX"),
            _ => crate::program().command(&["shell"]),
        };
        client.args([&url, "-c", "SELECT 1"]).env("HOME", home.path());
        run(client).await
    };
    for (authority, mode, is_admitted) in [
        ("other.crt", "prefer", true),
        ("other.crt", "require", false),
        ("ca.crt", "require", true),
        ("ca.crt", "verify-ca", true),
        ("ca.crt", "verify-full", false),
    ] {
        std::fs::copy(files.join(authority), &trusted).unwrap();
        for program in ["psql", "quorate"] {
            let ended = connect(program, mode).await;
            let case = format!("{program}, {authority}, {mode}: {}", ended.stderr);
            assert_eq!(ended.status == Some(0), is_admitted, "{case}");
        }
    }
    std::fs::write(trusted.with_extension("crl"), "").unwrap();
    assert!(connect("quorate", "require").await.stderr.contains("root.crl aside"));
}
