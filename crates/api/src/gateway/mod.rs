//! etcd's API in JSON, under `/v3/`. A request is converted to a gRPC call within this process, and
//! the response back to JSON. So all checks and texts are those of gRPC, and a method needs only a
//! route.
//!
//! The format is grpc-gateway's: fields are named as in the `.proto` files, 64-bit numbers are
//! strings, bytes are base64, unknown fields are ignored, empty ones are omitted, and a stream has
//! one object on each line.
//!
//! # Caveats
//!
//! - A WebSocket takes no token from a cookie, because any web page could use that.
//! - Only the headers `Authorization`, `Grpc-Timeout` and `Grpc-Metadata-...` are passed on.
//! - If a field appears twice, the last one counts. grpc-gateway refuses such a request.

mod answer;
mod call;
mod json;
mod routes;
mod stream;
#[cfg(test)]
mod tests;
mod values;
mod websocket;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Path, Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use bytes::BytesMut;
use http_body_util::BodyExt as _;
use prost_reflect::MethodDescriptor;
use tonic::{Code, Status};

use self::routes::Route;
use self::websocket::is_upgrade;
use crate::etcd::{CountedServices, to_status};
use call::call;
use stream::answer_lines;

/// How much longer a JSON body may be than the message. Base64 adds a third, and names and numbers
/// are text.
const JSON_TIMES_MAX: usize = 4;

/// See the module. Cheap to clone.
#[derive(Clone)]
pub struct Gateway {
    services: CountedServices,
    body_bytes_max: usize,
}

/// The pages under `/v3/`, for messages of at most `message_bytes_max`.
pub fn pages(services: CountedServices, message_bytes_max: usize) -> Router {
    let body_bytes_max = message_bytes_max.saturating_mul(JSON_TIMES_MAX);
    let gateway = Gateway { services, body_bytes_max };
    Router::new().route("/v3/{*path}", any(handle)).with_state(gateway)
}

async fn handle(
    State(gateway): State<Gateway>,
    Path(path): Path<String>,
    request: Request,
) -> Response {
    let Some(route) = routes::find(&path) else { return refusal(&Status::not_found("Not Found")) };
    if is_upgrade(request.headers()) {
        return websocket::upgrade(gateway, route, request).await;
    }
    gateway.serve(route, request).await.unwrap_or_else(|status| refusal(&status))
}

impl Gateway {
    async fn serve(self, route: &Route, request: Request) -> Result<Response, Status> {
        if request.method() != Method::POST {
            return Err(Status::unimplemented("Method Not Allowed"));
        }
        let unknown = || Status::unimplemented("unknown service or method");
        let method = route.method().ok_or_else(unknown)?;
        if method.is_client_streaming() || method.is_server_streaming() {
            return self.stream(method, request).await;
        }
        let (head, body) = request.into_parts();
        let message = self.one_message(&method, body).await?;
        let body = Body::from(call::frame(&message));
        let mut answers = call(self.services, &method, &head.headers, body).await?;
        let answer = answers.next().await?;
        let answer = answer.ok_or_else(|| Status::internal("there is no answer"))?;
        // The status follows the response.
        answers.finish().await?;
        Ok(page(StatusCode::OK, json::response(method.output(), answer).await?))
    }

    async fn stream(self, method: MethodDescriptor, request: Request) -> Result<Response, Status> {
        let (head, body) = request.into_parts();
        let body = if method.is_client_streaming() {
            stream::messages_of(
                method.input(),
                body,
                self.body_bytes_max,
                self.services.list_limit(),
                self.services.request_bytes(),
            )
        } else {
            Body::from(call::frame(&self.one_message(&method, body).await?))
        };
        let first = async {
            let mut answers = call(self.services, &method, &head.headers, body).await?;
            let first = answers.next().await?;
            Ok::<_, Status>((answers, first))
        };
        Ok(match first.await {
            Ok((answers, Some(first))) => answer_lines(method.output(), answers, first),
            Ok((_, None)) => page(StatusCode::OK, Vec::new()),
            // An error before the first response sets the HTTP status too.
            Err(status) => page(http_status(status.code()), json::error_line(&status)),
        })
    }

    /// Reads the only message of a request; empty if there is none.
    async fn one_message(
        &self,
        method: &MethodDescriptor,
        mut body: Body,
    ) -> Result<Bytes, Status> {
        let (mut text, counted) = (BytesMut::new(), self.services.request_bytes());
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|_| Status::invalid_argument("unexpected EOF"))?;
            let data = frame.into_data().unwrap_or_default();
            let length = text.len() + data.len();
            if length > self.body_bytes_max {
                return Err(too_large(self.body_bytes_max));
            }
            counted.set(length).map_err(to_status)?;
            text.extend_from_slice(&data);
        }
        json::request(method.input(), text.freeze(), self.services.list_limit()).await?
    }
}

fn too_large(limit: usize) -> Status {
    Status::resource_exhausted(format!("the request has more than {limit} bytes"))
}

fn refusal(status: &Status) -> Response {
    let mut response = page(http_status(status.code()), json::error(status));
    if status.code() == Code::Unauthenticated
        && let Ok(text) = HeaderValue::from_str(status.message())
    {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, text);
    }
    response
}

fn page(status: StatusCode, body: impl Into<Body>) -> Response {
    let mut page =
        (status, [(header::CONTENT_TYPE, "application/json")], body.into()).into_response();
    if status == StatusCode::OK {
        // grpc-gateway passes on the metadata of the call.
        let grpc = HeaderValue::from_static("application/grpc");
        page.headers_mut().insert("grpc-metadata-content-type", grpc);
    }
    page
}

/// Maps status codes as grpc-gateway does.
fn http_status(code: Code) -> StatusCode {
    /// nginx's status for a client that has left.
    const CLIENT_CLOSED_REQUEST: u16 = 499;
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => {
            StatusCode::from_u16(CLIENT_CLOSED_REQUEST).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
        }
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
