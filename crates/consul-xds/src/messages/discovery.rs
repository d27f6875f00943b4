//! From `envoy.service.discovery.v3`.

use super::Any;

messages! {
    DiscoveryRequest {
        2 node: Option<Node> = [message],
        3 resource_names: Vec<String> = [string, repeated],
        4 type_url: String = [string],
        5 response_nonce: String = [string],
        6 error_detail: Option<ErrorDetail> = [message],
    }
    Node {
        1 id: String = [string],
    }
    ErrorDetail {
        2 message: String = [string],
    }
    DiscoveryResponse {
        1 version_info: String = [string],
        2 resources: Vec<Any> = [message, repeated],
        4 type_url: String = [string],
        5 nonce: String = [string],
    }
}
