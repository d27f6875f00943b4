//! Lists the routes of the client port, and calls any of them with messages that are written as JSON.

use std::collections::BTreeSet;
use std::path::Path;

use base64::Engine as _;
use bytes::{Buf, BufMut, Bytes};
use prost::Message as _;
use prost_reflect::{DynamicMessage, MethodDescriptor};
use quorate_api::proto::descriptors;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_stream::Stream;
use tonic::codec::{Codec, CompressionEncoding, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

/// Routes that neither a `.proto` file of ours nor a literal path in the sources names.
const COMPOSED: [&str; 8] = [
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/livez",
    "/livez/{check}",
    "/readyz",
    "/readyz/{check}",
    "/console/style.css",
    "/console/icon.svg",
];
/// The playground has a port of its own.
const PLAYGROUND: [&str; 1] = ["/playground.js"];

fn methods() -> Vec<MethodDescriptor> {
    descriptors().services().flat_map(|service| Vec::from_iter(service.methods())).collect()
}

fn path_of(method: &MethodDescriptor) -> String {
    format!("/{}/{}", method.parent_service().full_name(), method.name())
}

fn source(path: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates").join(path)
}

/// Every gRPC method and HTTP page. A router cannot list its pages, so the sources are searched.
pub(crate) fn all_routes() -> BTreeSet<String> {
    let mut routes: BTreeSet<String> = methods().iter().map(path_of).collect();
    routes.extend(COMPOSED.map(str::to_owned));
    for folder in ["api/src/http", "console/src"] {
        for file in std::fs::read_dir(source(folder)).expect("the sources") {
            let text = std::fs::read_to_string(file.expect("a file").path()).unwrap_or_default();
            let calls = text.split(".route(").skip(1);
            let paths =
                calls.filter_map(|call| call.trim_start().strip_prefix('"')?.split('"').next());
            routes.extend(paths.filter(|path| !PLAYGROUND.contains(path)).map(str::to_owned));
        }
    }
    routes
}

/// The path of a route. A method of etcd's API may be given by its name alone.
pub(crate) fn route(name: &str) -> String {
    methods().iter().find(|method| method.name() == name).map_or_else(|| name.to_owned(), path_of)
}

/// The paths of a method in the JSON API.
pub(crate) fn json_paths(name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(source("api/src/gateway/routes.rs")).expect("the sources");
    let rows = text.lines().filter(|line| line.ends_with(&format!("\"{name}\"),")));
    let paths = rows.filter_map(|row| row.trim().strip_prefix("Route(\"")?.split('"').next());
    paths.map(|path| format!("/v3/{path}")).collect()
}

pub(crate) fn base64(bytes: impl AsRef<[u8]>) -> String {
    base64::engine::general_purpose::STANDARD.encode(bytes)
}

/// Encodes a request of a method of etcd's API. Any other route gets an empty message.
pub(crate) fn encode(name: &str, message: &Value) -> Bytes {
    let Some(method) = methods().into_iter().find(|method| method.name() == name) else {
        return Bytes::new();
    };
    let message = DynamicMessage::deserialize(method.input(), message);
    message.unwrap_or_else(|error| panic!("{name}: {error}")).encode_to_vec().into()
}

/// A client of gRPC that neither encodes nor decodes.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) channel: Channel,
    pub(crate) token: Option<String>,
    pub(crate) compression: Option<CompressionEncoding>,
}

impl Caller {
    pub(crate) fn new(channel: Channel) -> Self {
        Self { channel, token: None, compression: None }
    }

    pub(crate) async fn open(
        &self,
        name: &str,
        messages: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<Streaming<Bytes>, Status> {
        let mut client =
            tonic::client::Grpc::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        if let Some(compression) = self.compression {
            client = client.send_compressed(compression).accept_compressed(compression);
        }
        let mut request = Request::new(messages);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.parse().expect("tokens are text"));
        }
        client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = route(name).parse().expect("a path");
        Ok(client.streaming(request, path, Raw).await?.into_inner())
    }

    /// Sends one message, and returns the first answer.
    pub(crate) async fn call(&self, name: &str, message: &Value) -> Result<Bytes, Status> {
        let mut answers = self.open(name, tokio_stream::once(encode(name, message))).await?;
        answers.message().await?.ok_or_else(|| Status::unknown("no answer"))
    }

    /// A call that must succeed.
    pub(crate) async fn ok(&self, name: &str, message: Value) -> Bytes {
        self.call(name, &message).await.unwrap_or_else(|status| panic!("{name}: {status}"))
    }

    /// The same client as a user whose password is its name.
    pub(crate) async fn log_in(&self, name: &str) -> Result<Self, Status> {
        let login = serde_json::json!({ "name": name, "password": name });
        let answer = self.call("Authenticate", &login).await?;
        let answer = quorate_api::proto::etcdserverpb::AuthenticateResponse::decode(answer);
        Ok(Self { token: Some(answer.expect("a token").token), ..self.clone() })
    }
}

#[derive(Clone, Copy)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// An answer in HTTP/1.0, which has no chunks.
pub(crate) struct Page {
    pub(crate) status: u16,
    body: BufReader<TcpStream>,
}

impl Page {
    /// Gets a page, or posts a body to it.
    pub(crate) async fn open(
        address: &str,
        path: &str,
        token: Option<&str>,
        body: Option<&str>,
    ) -> Self {
        let (method, body) = body.map_or(("GET", ""), |body| ("POST", body));
        let path = path.replace("{check}", "serializable_read");
        let token = token.map(|token| format!("Authorization: {token}\r\n")).unwrap_or_default();
        let head = format!(
            "{method} {path} HTTP/1.0\r\n{token}Quorate-Console: 1\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        let mut stream = TcpStream::connect(address).await.expect("it listens");
        stream.write_all((head + body).as_bytes()).await.expect("it takes requests");
        let mut page = Self { status: 0, body: BufReader::new(stream) };
        let first = page.line().await.expect("an answer");
        page.status =
            first.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
        while page.line().await.is_some_and(|line| line != "\r\n") {}
        page
    }

    /// The next line; `None` at the end.
    pub(crate) async fn line(&mut self) -> Option<String> {
        let mut line = String::new();
        (self.body.read_line(&mut line).await.expect("text") > 0).then_some(line)
    }
}
