//! DNS over UDP and TCP.

use domain::base::{Message, MessageBuilder, Name, ParsedName, Rtype};
use domain::rdata::AllRecordData;
use serde_json::json;
use testkit::time_limit::limit_this_test;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

use super::Agents;
use crate::repair::during_a_repair;

/// Asks `NAME TYPE [tcp|SIZE]`. Returns the code, and then the sorted records of all sections.
pub(super) async fn look_up(port: u16, question: &str) -> Vec<String> {
    limit_this_test();
    let words = Vec::from_iter(question.split(' ').chain([""]));
    let mut query = MessageBuilder::new_vec().question();
    query
        .push((Name::vec_from_str(words[0]).unwrap(), words[1].parse::<Rtype>().unwrap()))
        .unwrap();
    let mut query = query.additional();
    if let Ok(size) = words[2].parse() {
        query
            .opt(|opt| {
                opt.set_udp_payload_size(size);
                Ok(())
            })
            .unwrap();
    }
    let (query, mut answer) = (query.finish(), vec![0; 65_535]);
    let length = if words[2] == "tcp" {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        stream.write_u16(query.len() as u16).await.unwrap();
        stream.write_all(&query).await.unwrap();
        let length = stream.read_u16().await.unwrap().into();
        stream.read_exact(&mut answer[..length]).await.unwrap()
    } else {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        socket.send_to(&query, ("127.0.0.1", port)).await.unwrap();
        let length = socket.recv(&mut answer).await.unwrap();
        assert!(length <= words[2].parse().unwrap_or(512), "{question}: {length} bytes");
        length
    };
    let answer = Message::from_octets(&answer[..length]).unwrap();
    let records = answer
        .iter()
        .map(|item| item.unwrap().0.to_any_record::<AllRecordData<_, ParsedName<_>>>().unwrap());
    let mut lines =
        Vec::from_iter(records.filter(|it| it.rtype() != Rtype::OPT).map(|it| match it.rtype() {
            Rtype::SOA => "SOA".to_owned(),
            kind => format!(
                "{} {} {kind} {}",
                it.owner(),
                it.ttl().as_secs(),
                it.data().to_string().trim_end_matches('.')
            ),
        }));
    lines.sort();
    lines.insert(0, answer.header().rcode().to_string());
    lines
}

#[tokio::test]
async fn names_of_nodes_and_services_resolve() {
    let agents = Agents::start(1, &[], "dns_config { service_ttl { \"d*\" = \"5s\" } }").await;
    let (client, port) = (&agents.clients[0], agents.dns_ports[0]);
    for (id, name, address, status) in [
        ("1", "web", "10.0.0.1", "passing"),
        ("2", "web", "", "warning"),
        ("3", "web", "10.0.0.3", "critical"),
        ("4", "web", "2001:db8::4", "passing"),
        ("5", "db", "db.example", "passing"),
    ] {
        let (check, weights) =
            (json!({"TTL": "1h", "Status": status}), json!({"Passing": 9, "Warning": 2}));
        let service = json!({"ID": id, "Name": name, "Address": address, "Port": 80, "Tags": [format!("V{id}")], "Weights": weights, "Check": check});
        client.put("agent/service/register", service).await;
    }
    client.until("health/service/db", "/0/Service/ID", "5").await;
    for (question, expected) in [
        (
            "WEB.service.consul A",
            "NOERROR|WEB.service.consul 0 A 10.0.0.1|WEB.service.consul 0 A 127.0.0.1",
        ),
        ("web.service.dc1.consul AAAA tcp", "NOERROR|web.service.dc1.consul 0 AAAA 2001:db8::4"),
        (
            "v1.web.service.consul SRV",
            "NOERROR|0a000001.addr.dc1.consul 0 A 10.0.0.1|v1.web.service.consul 0 SRV 1 9 80 0a000001.addr.dc1.consul",
        ),
        (
            "_web._v2.service.consul SRV",
            "NOERROR|_web._v2.service.consul 0 SRV 1 2 80 m0.node.dc1.consul|m0.node.dc1.consul 0 A 127.0.0.1",
        ),
        ("0a000001.addr.dc1.consul A", "NOERROR|0a000001.addr.dc1.consul 0 A 10.0.0.1"),
        ("db.service.consul A", "NOERROR|db.service.consul 5 CNAME db.example"),
        ("m0.node.consul A", "NOERROR|m0.node.consul 0 A 127.0.0.1"),
        ("1.0.0.127.in-addr.arpa PTR", "NOERROR|1.0.0.127.in-addr.arpa 0 PTR m0.node.dc1.consul"),
        ("1.0.0.10.in-addr.arpa PTR", "NOERROR|1.0.0.10.in-addr.arpa 0 PTR web.service.dc1.consul"),
        ("consul NS", "NOERROR|consul 0 NS m0.node.dc1.consul|m0.node.dc1.consul 0 A 127.0.0.1"),
        ("consul SOA", "NOERROR|SOA"),
        ("m0.node.consul AAAA", "NOERROR|SOA"),
        ("v3.web.service.consul A", "NXDOMAIN|SOA"),
        ("example.com A", "REFUSED"),
    ] {
        assert_eq!(look_up(port, question).await.join("|"), expected);
    }
}

#[tokio::test]
async fn answers_fit_the_size_that_the_client_accepts() {
    let agents = Agents::start(1, &[], "").await;
    let (client, port) = (&agents.clients[0], agents.dns_ports[0]);
    for number in 1..=38 {
        let node = json!({"Node": format!("n{number}"), "Address": format!("10.0.0.{number}"), "Service": {"Service": "web"}});
        client.put("catalog/register", node).await;
    }
    UdpSocket::bind("127.0.0.1:0")
        .await
        .unwrap()
        .send_to(b"junk", ("127.0.0.1", port))
        .await
        .unwrap();
    let count =
        async |question| look_up(port, &format!("web.service.consul {question}")).await.len() - 1;
    assert_eq!(
        [count("A").await, count("A 512").await, count("A 1232").await, count("A tcp").await],
        [3, 3, 38, 38]
    );
    // Each SRV record has an address record.
    assert_eq!([count("SRV").await, count("SRV 4096").await, count("SRV tcp").await], [6, 76, 76]);
    assert!((30..76).contains(&count("SRV 1232").await));
}

/// The ports were closed, so a resolver with this one server failed at once.
#[tokio::test]
#[ignore = "slow"]
async fn queries_wait_for_a_repair() {
    let mut agents = Agents::start(3, &[], "").await;
    let (port, flags) = (agents.dns_ports[0], agents.flags(0));
    let both = async {
        tokio::join!(look_up(port, "m1.node.consul A"), look_up(port, "m1.node.consul A tcp"))
    };
    let (udp, tcp) = during_a_repair(&mut agents.cluster, &flags, both).await;
    assert_eq!(udp, ["NOERROR", "m1.node.consul 0 A 127.0.0.1"]);
    assert_eq!(tcp, udp);
}
