//! The timeouts and limits of `consul connect proxy`.

use std::os::unix::process::CommandExt as _;

use serde_json::json;
use testkit::process::{free_port, until};
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};

use super::harness::Kind::Ours;
use super::harness::{Call, LOOPBACK, Pair, Pairing, Service, agent};

const FILES: u64 = 64;

/// Opens connections until one is refused.
async fn fill(app: &Service) -> Vec<Call> {
    let mut calls = Vec::new();
    while let Ok(call) = app.call().await {
        calls.push(call);
        assert!(calls.len() < FILES as usize, "no limit holds");
    }
    calls
}

#[tokio::test]
async fn the_limits_of_a_registration_hold() {
    let agent = agent().await;
    let Pair { mut app, mut web } = Pairing::OURS.start(&agent, &agent).await;
    let restart = async |service: &mut Service| {
        service.register(&agent).await;
        service.start_proxy(&agent, Ours);
        service.proxy.until_logged("is ready").await;
    };
    app.settings["Upstreams"][0]["Config"] = json!({"limits": {"max_connections": 3}});
    restart(&mut app).await;
    assert_eq!(fill(&app).await.len(), 3);
    web.settings["Config"]["max_inbound_connections"] = json!(2);
    restart(&mut web).await;
    restart(&mut app).await;
    assert_eq!(fill(&app).await.len(), 2);
    app.until_reaches(&web).await;

    // This instance accepts connections, and never answers.
    let port = free_port();
    let _silent = TcpListener::bind((LOOPBACK, port)).await.unwrap();
    let db = json!({"Name": "db", "Port": port, "Connect": {"Native": true}});
    agent.client.put("agent/service/register", db).await;
    app.settings["Upstreams"][0]["DestinationName"] = json!("db");
    app.settings["Upstreams"][0]["Config"] = json!({"connect_timeout_ms": 20});
    app.settings["Config"]["handshake_timeout_ms"] = json!(1);
    restart(&mut app).await;
    until("the timeout", async || {
        app.call().await.is_err() && app.proxy.latest_log().contains("connect_timeout_ms")
    })
    .await;
    let _silent = TcpStream::connect((LOOPBACK, app.public)).await.unwrap();
    app.proxy.until_logged("handshake_timeout_ms").await;
}

#[tokio::test]
async fn a_proxy_with_few_files_keeps_serving() {
    let agent = agent().await;
    let Pair { app, mut web } = Pairing::OURS.start(&agent, &agent).await;
    let mut command = web.command(&agent, Ours);
    let limit = libc::rlimit { rlim_cur: FILES, rlim_max: FILES };
    // SAFETY: the call only reads `limit`, and is allowed between fork and exec.
    unsafe {
        command.pre_exec(move || match libc::setrlimit(libc::RLIMIT_NOFILE, &limit) {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        })
    };
    web.proxy.spawn(command.arg("-threads=1"));
    app.until_reaches(&web).await;

    let mut silent = Vec::new();
    for _ in 0..FILES {
        silent.push(TcpStream::connect((LOOPBACK, web.public)).await.unwrap());
    }
    app.call().await.expect("silent connections give way");
    assert!(silent[0].read_u8().await.is_err());
    drop(silent);

    let mut calls = fill(&app).await;
    web.proxy.until_logged("check the limit of open files").await;
    calls[0].exchange().await.unwrap();
    drop(calls);
    app.until_reaches(&web).await;
    let log = web.proxy.latest_log();
    assert!(log.matches("WARN").count() < 10 && !log.contains("Too many open files"), "{log}");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_connection_waits_while_the_system_refuses_files() {
    let agent = agent().await;
    let Pair { app, mut web } = Pairing::OURS.start(&agent, &agent).await;
    let process = web.proxy.running().id().cast_signed();
    let set_limit = |files| {
        let limit = libc::rlimit { rlim_cur: files, rlim_max: 256 };
        // SAFETY: the call only reads `limit`.
        let result =
            unsafe { libc::prlimit(process, libc::RLIMIT_NOFILE, &limit, std::ptr::null_mut()) };
        assert_eq!(result, 0);
    };
    set_limit(0);
    let (call, ()) = tokio::join!(app.call(), async {
        web.proxy.until_logged("cannot accept a connection").await;
        set_limit(256);
    });
    call.unwrap();
}
