//! Where a member seeks one peer. Members that have all moved need a leader to record their URLs,
//! and the URLs to elect a leader. So a peer is also sought at the URL that it has reported.
//!
//! That URL is only dialled. The handshake still checks who answers there, and only the
//! configuration says who is admitted, with which certificate, and who votes.

use quorate_raft_founding::admission::Source;

use crate::url::Url;

pub(super) struct Addresses {
    /// From the configuration.
    recorded: Vec<Url>,
    /// Kept until the configuration has it: a log that catches up passes through older URLs.
    reported: Option<Url>,
    /// Where the peer last answered.
    answering: Option<Url>,
}

impl Addresses {
    pub(super) fn new(recorded: Vec<Url>) -> Self {
        Self { recorded, reported: None, answering: None }
    }

    pub(super) fn record(&mut self, urls: Vec<Url>) {
        self.recorded = urls;
        if let Some(url) = self.reported.take() {
            self.report(url);
        }
    }

    /// Replaces the last report.
    pub(super) fn report(&mut self, url: Url) {
        let is_same = |known: &Url| (known.host(), known.port()) == (url.host(), url.port());
        let is_recorded = self.recorded.iter().any(is_same);
        let drops_tls = !url.is_secure() && self.recorded.iter().any(Url::is_secure);
        self.reported = (!is_recorded && !drops_tls).then_some(url);
    }

    /// An answer at a recorded URL shows that the report is outdated, or came from a copy of the peer.
    pub(super) fn answered_at(&mut self, url: Url) {
        if self.recorded.contains(&url) {
            self.reported = None;
        }
        self.answering = Some(url);
    }

    pub(super) fn answers_at_reported(&self) -> bool {
        self.reported.is_some() && self.answering == self.reported
    }

    pub(super) fn source_of(&self, url: &Url) -> Source {
        if self.recorded.contains(url) { Source::Recorded } else { Source::Reported }
    }

    /// In the order to try: the last URL that worked, the recorded ones, the reported one.
    pub(super) fn all(&self) -> Vec<Url> {
        let mut urls = Vec::from_iter(self.recorded.iter().chain(&self.reported).cloned());
        let is_apart = self.reported.as_ref().is_none_or(|url| !self.recorded.contains(url));
        assert!(is_apart, "a report is kept only until the configuration has it");
        urls.sort_by_key(|url| Some(url) != self.answering.as_ref());
        urls
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(text: &str) -> Url {
        Url::parse(text).expect("a URL")
    }

    #[test]
    fn the_last_report_counts_until_it_is_recorded() {
        let mut addresses = Addresses::new(vec![url("http://a:1")]);
        addresses.report(url("http://b:1"));
        addresses.report(url("http://c:1"));
        addresses.record(vec![url("http://d:1")]);
        assert_eq!(addresses.all(), [url("http://d:1"), url("http://c:1")]);
        addresses.record(vec![url("http://c:1")]);
        addresses.record(vec![url("http://e:1")]);
        assert_eq!(addresses.all(), [url("http://e:1")]);
    }

    #[test]
    fn a_report_never_turns_tls_off() {
        let mut addresses = Addresses::new(vec![url("http://a:1")]);
        addresses.report(url("http://b:1"));
        addresses.record(vec![url("https://a:1")]);
        assert_eq!(addresses.all(), [url("https://a:1")]);
        addresses.report(url("http://b:1"));
        assert_eq!(addresses.all(), [url("https://a:1")]);
    }

    #[test]
    fn an_answer_at_a_recorded_url_ends_the_report() {
        let mut addresses = Addresses::new(vec![url("http://a:1")]);
        addresses.report(url("http://b:1"));
        assert!(!addresses.answers_at_reported());
        addresses.answered_at(url("http://b:1"));
        assert!(addresses.answers_at_reported());
        assert_eq!(addresses.all(), [url("http://b:1"), url("http://a:1")]);
        addresses.answered_at(url("http://a:1"));
        assert!(!addresses.answers_at_reported());
        assert_eq!(addresses.all(), [url("http://a:1")]);
    }
}
