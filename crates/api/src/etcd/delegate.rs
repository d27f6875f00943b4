//! Implements tonic's service traits without `#[async_trait]`, which is slow to compile here.
//!
//! That attribute gives each method bounds on its lifetimes. Under such bounds, the compiler does not
//! reuse its proofs that a type is `Send`, so it would walk all types of a member for every method.

use std::pin::Pin;

use super::error::Reply;

pub(super) type FutureReply<'a, T> = Pin<Box<dyn Future<Output = Reply<T>> + Send + 'a>>;

/// Defines trait methods that call the service's own async methods of the same names. Do not import
/// the trait: a missing method would then call itself instead of failing to compile.
macro_rules! delegate {
    ($service:ty: $($method:ident($request:ty) -> $response:ty;)*) => {$(
        fn $method<'service: 'call, 'call>(
            &'service self,
            request: tonic::Request<$request>,
        ) -> super::delegate::FutureReply<'call, $response> {
            // An inner function does not inherit the bound.
            fn call(
                service: &$service,
                request: tonic::Request<$request>,
            ) -> super::delegate::FutureReply<'_, $response> {
                Box::pin(service.$method(request))
            }
            call(self, request)
        }
    )*};
}

pub(super) use delegate;
