//! The client's and the server's side of TLS, for which rustls has no common trait.

use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::kernel::KernelConnection;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::UnbufferedStatus;
use rustls::{CommonState, Error, ExtractedSecrets, InvalidMessage};
use tokio_rustls::rustls;

pub(crate) trait Side {
    type Data: Send;

    fn process<'c, 'i>(&'c mut self, input: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data>;

    fn state(&self) -> &CommonState;

    /// Returns the traffic keys, and the source of later ones.
    fn hand_over(self) -> Result<(ExtractedSecrets, KernelConnection<Self::Data>), Error>;

    fn keep_ticket(schedule: &mut KernelConnection<Self::Data>, body: &[u8]) -> Result<(), Error>;
}

/// Forwards to the methods that both of rustls's types have under the same names.
macro_rules! common_methods {
    () => {
        fn process<'c, 'i>(
            &'c mut self,
            input: &'i mut [u8],
        ) -> UnbufferedStatus<'c, 'i, Self::Data> {
            self.process_tls_records(input)
        }

        fn state(&self) -> &CommonState {
            self
        }

        fn hand_over(self) -> Result<(ExtractedSecrets, KernelConnection<Self::Data>), Error> {
            self.dangerous_into_kernel_connection()
        }
    };
}

impl Side for UnbufferedClientConnection {
    type Data = ClientConnectionData;

    common_methods!();

    fn keep_ticket(schedule: &mut KernelConnection<Self::Data>, body: &[u8]) -> Result<(), Error> {
        schedule.handle_new_session_ticket(body)
    }
}

impl Side for UnbufferedServerConnection {
    type Data = ServerConnectionData;

    common_methods!();

    fn keep_ticket(_: &mut KernelConnection<Self::Data>, _: &[u8]) -> Result<(), Error> {
        Err(InvalidMessage::UnexpectedMessage("a ticket from a client").into())
    }
}
