//! One login to a host for all requests, because hosts limit their sessions. All functions block, also `drop`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use reqwest::header::{CONTENT_RANGE, CONTENT_TYPE, COOKIE, HeaderMap, RANGE, SET_COOKIE};
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, StatusCode};
use tokio::runtime::{Builder, Runtime};
use url::Url;
use zeroize::Zeroizing;

use super::datastore::Location;
use super::soap::{self, LoggedOut, Object};
use super::tls::Pinned;
use crate::exit;

/// The longest time without data in one request.
const SILENCE: Duration = Duration::from_mins(1);
/// The longest time for which a request is repeated. A reboot of the host takes up to 10 minutes, or 30 with new firmware.
const PATIENCE: Duration = Duration::from_mins(40);
/// The longest wait for the logout. The host also ends idle sessions itself.
const LOGOUT: Duration = Duration::from_secs(5);
/// The largest answer in bytes, unless a larger range was requested.
const LARGEST: usize = 4 << 20;

/// A status after which the same request can succeed.
#[derive(Debug, thiserror::Error)]
#[error("the host answered {0}: it is busy, or a running VM has locked the file")]
struct Busy(StatusCode);

pub(super) struct Session {
    host: Url,
    client: Client,
    runtime: Runtime,
    pinned: Arc<Pinned>,
    /// The request with the password. The session expires if the upload stalls for long.
    login: Zeroizing<String>,
    cookie: Mutex<Option<String>>,
}

pub(super) struct Answer {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
}

impl Session {
    /// Checks the certificate and the kind of the server.
    pub(super) fn connect(host: Url, fingerprint: Option<String>) -> Result<Self> {
        let pinned = Arc::new(Pinned::new(fingerprint));
        let client = Client::builder()
            .tls_backend_preconfigured(Arc::clone(&pinned).config()?)
            .redirect(Policy::none())
            .no_proxy()
            .http1_title_case_headers()
            .user_agent("trilith")
            .connect_timeout(SILENCE)
            .read_timeout(SILENCE)
            .build()?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (login, cookie) = (Zeroizing::default(), Mutex::default());
        let session = Self { host, client, runtime, pinned, login, cookie };
        let about = session.call(&soap::about()).context("cannot connect to the ESXi host")?;
        ensure!(
            soap::answer(&about.body, soap::is_host)?,
            "this server is no ESXi host: instead of vCenter, give the host that has the VM"
        );
        Ok(session)
    }

    pub(super) fn log_in(&mut self, user: &str, password: &str) -> Result<()> {
        self.login = Zeroizing::new(soap::login(user, password));
        // The host may have closed the connection while the password was typed.
        self.repeat(|| Ok(()))
    }

    /// Returns properties of objects of one kind.
    pub(super) fn objects(
        &self,
        kind: &str,
        ids: &[String],
        names: &[&str],
    ) -> Result<Vec<Object>> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let request = soap::properties(kind, ids, names);
        self.repeat(|| soap::answer(&self.call(&request)?.body, soap::objects))
            .with_context(|| format!("cannot look up a {kind} on the ESXi host"))
    }

    pub(super) fn object(&self, kind: &str, id: &str, names: &[&str]) -> Result<Object> {
        let found = self.objects(kind, &[id.to_owned()], names)?.pop();
        found.with_context(|| format!("the host shows no {kind} {id:?}: check the user's rights"))
    }

    /// Reads a small file.
    pub(super) fn file(&self, file: &Location) -> Result<Vec<u8>> {
        let url = file.url(&self.host)?;
        let answer = self.repeat(|| self.send(self.client.get(url.clone()), LARGEST)?.of_file());
        Ok(answer.with_context(|| format!("cannot read {file}"))?.body)
    }

    /// Fills a buffer with the bytes of a file from an offset.
    pub(super) fn range(&self, file: &Location, at: u64, buffer: &mut [u8]) -> Result<()> {
        let Some(last) = buffer.len().checked_sub(1) else { return Ok(()) };
        let range = format!("{at}-{}", at + u64::try_from(last)?);
        let (url, limit) = (file.url(&self.host)?, buffer.len().max(LARGEST));
        let request = || self.client.get(url.clone()).header(RANGE, format!("bytes={range}"));
        self.repeat(|| self.send(request(), limit)?.of_file())
            .and_then(|answer| answer.fill(&range, buffer))
            .with_context(|| format!("cannot read the bytes {range} of {file}"))
    }

    fn cookie(&self) -> MutexGuard<'_, Option<String>> {
        self.cookie.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs in, unless there is a session.
    fn renew(&self) -> Result<()> {
        if self.cookie().is_some() {
            return Ok(());
        }
        let Answer { headers, body, .. } = self.call(&self.login)?;
        soap::answer(&body, |_| ())
            .context("cannot log in; check the user, the password and the lockdown mode")?;
        let cookie = headers
            .get_all(SET_COOKIE)
            .into_iter()
            .filter_map(|it| it.to_str().ok()?.split(';').next())
            .find(|it| it.starts_with("vmware_soap_session="))
            .context("the host has answered the login without a session")?;
        *self.cookie() = Some(cookie.to_owned());
        Ok(())
    }

    /// Repeats a request after passing faults. A refused password is never sent again: that would lock the account.
    fn repeat<T>(&self, attempt: impl Fn() -> Result<T>) -> Result<T> {
        let (since, mut seconds, mut may_log_in) = (Instant::now(), 1_u64, true);
        loop {
            let error = match self.renew().and_then(|()| attempt()) {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let can_pass = error.is::<Busy>() || error.is::<reqwest::Error>();
            if may_log_in && error.is::<LoggedOut>() {
                may_log_in = false;
                *self.cookie() = None;
            } else if can_pass && since.elapsed() < PATIENCE {
                exit::note(&format!("{error:#}; trying again in {seconds} s"));
                // An overloaded host needs time without requests.
                thread::sleep(Duration::from_secs(seconds));
                seconds = (seconds * 2).min(30);
            } else {
                return Err(error);
            }
        }
    }

    fn post(&self, body: &str) -> RequestBuilder {
        self.client
            .post(format!("{}sdk", self.host))
            .header(CONTENT_TYPE, "text/xml; charset=utf-8")
            .header("soapaction", "urn:vim25/6.0")
            .body(body.to_owned())
    }

    /// Calls the API. Its faults have the status 500, and their cause in the body.
    fn call(&self, body: &str) -> Result<Answer> {
        let answer = self.send(self.post(body), LARGEST)?;
        if matches!(answer.status.as_u16(), 429 | 502..=504) {
            return Err(Busy(answer.status).into());
        }
        Ok(answer)
    }

    fn send(&self, mut request: RequestBuilder, limit: usize) -> Result<Answer> {
        if let Some(cookie) = self.cookie().as_deref() {
            request = request.header(COOKIE, cookie);
        }
        let answer = self.runtime.block_on(Answer::receive(request, limit));
        self.pinned.check()?;
        answer
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if self.cookie().is_some() {
            let _ended = self.send(self.post(&soap::logout()).timeout(LOGOUT), LARGEST);
        }
    }
}

impl Answer {
    async fn receive(request: RequestBuilder, limit: usize) -> Result<Self> {
        let (mut response, mut body) = (request.send().await?, Vec::<u8>::new());
        while let Some(piece) = response.chunk().await? {
            body.extend_from_slice(&piece);
            ensure!(body.len() <= limit, "the host sends more than the expected {limit} bytes");
        }
        Ok(Self { status: response.status(), headers: response.headers().clone(), body })
    }

    /// Checks the status of a download.
    fn of_file(self) -> Result<Self> {
        match self.status.as_u16() {
            200 | 206 => Ok(self),
            401 => Err(LoggedOut.into()),
            403 => bail!("the user needs the right for low-level file operations on the datastore"),
            416 => bail!("the file is cut short"),
            408 | 429 | 500..=504 => Err(Busy(self.status).into()),
            _ => bail!("the host answered {}", self.status),
        }
    }

    /// Copies the body if it is exactly this range. A server may answer with the whole file instead.
    pub(super) fn fill(&self, range: &str, buffer: &mut [u8]) -> Result<()> {
        let is_right = match self.headers.get(CONTENT_RANGE) {
            Some(sent) => sent.as_bytes().starts_with(format!("bytes {range}/").as_bytes()),
            None => range.starts_with("0-"),
        };
        ensure!(
            is_right && self.body.len() == buffer.len(),
            "the host has sent another range: the file may be cut short"
        );
        buffer.copy_from_slice(&self.body);
        Ok(())
    }
}
