//! Notifications leave with a commit, and reach the client between transactions.

use quorate_sql_types::Result;

use super::Session;
use crate::{Client, Response};

impl Session {
    /// Waits until [`send_notifications`](Self::send_notifications) has work. Dropping the future
    /// loses nothing.
    ///
    /// # Errors
    /// The session has lost notifications, and must end with this error.
    pub fn notified(&self) -> impl Future<Output = Result<()>> + Send {
        let listener = self.environment.channels.listener.as_ref().filter(|_| self.is_idle());
        let loss = self.environment.channels.loss.as_ref().filter(|_| self.is_idle());
        async move {
            if let Some(loss) = loss {
                return Err(loss.clone());
            }
            match listener {
                Some(listener) => listener.ready().await,
                None => std::future::pending().await,
            }
        }
    }

    /// Sends waiting notifications until the client's queue is full, unless a transaction is open.
    pub fn send_notifications(&mut self, client: &mut dyn Client) {
        let channels = &self.environment.channels;
        let listener =
            channels.listener.as_ref().filter(|_| self.is_idle() && channels.loss.is_none());
        while let Some(notification) =
            listener.filter(|_| !client.is_full()).and_then(|listener| listener.take())
        {
            // An error would answer no request, and a payload with gaps would be wrong data.
            let encoding = self.environment.settings.current.format.client_encoding;
            let texts: [&str; 2] = [&notification.channel, &notification.payload];
            if let Some(error) = texts.into_iter().find_map(|text| encoding.encode(text).err()) {
                let hint =
                    "The session cannot receive a notification. Set client_encoding to UTF8.";
                self.environment.channels.loss = Some(error.with_hint(hint));
                return;
            }
            client.send(Response::Notification(&notification));
        }
    }
}
