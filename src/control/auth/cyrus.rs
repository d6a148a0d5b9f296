//! The system's libsasl2 (Cyrus SASL), loaded at run time.
//!
//! The library and its plugins are not thread-safe and may block, so one thread makes every call. No security layer
//! is negotiated: encryption is TLS's job.

use crate::dispatch::SaslMessage;
use crate::security::Reply;
use std::cell::Cell;
use std::collections::HashMap;
use std::ffi::{c_char, c_int, c_uint, c_ulong, c_void, CStr, CString};
use std::ptr::{null, null_mut};
use std::sync::mpsc;
use tokio::sync::oneshot;

/// Debian's and Red Hat's names for the same interface.
const FILE_NAMES: [&str; 2] = ["libsasl2.so.2", "libsasl2.so.3"];
const STOPPED: &str = "the libsasl2 thread has stopped";

// From <sasl/sasl.h>.
const SASL_OK: c_int = 0;
const SASL_CONTINUE: c_int = 1;
const SASL_TRYAGAIN: c_int = -8;
const SASL_UNAVAIL: c_int = -24;
const SASL_CB_LOG: c_ulong = 2;
const SASL_PATH_TYPE_CONFIG: c_int = 1;
const SASL_SUCCESS_DATA: c_uint = 4;
const SASL_USERNAME: c_int = 0;
const SASL_AUTH_EXTERNAL: c_int = 102;

/// A handle to the library's thread.
pub(super) struct Cyrus {
    jobs: mpsc::Sender<Job>,
    mechanisms: Vec<String>,
    sessions: Cell<u64>,
}

enum Job {
    Step(u64, SaslMessage, oneshot::Sender<Reply>),
    End(u64),
}

/// One login. Dropping it frees the library's state.
pub(super) struct Session<'a> {
    library: &'a Cyrus,
    number: u64,
}

impl Cyrus {
    /// Loads the library with `NAME.conf` from the colon-separated `directories`.
    pub fn load(directories: Option<String>, name: String) -> Result<Cyrus, String> {
        let ((jobs, queue), (ready, loaded)) = (mpsc::channel(), mpsc::channel());
        let thread =
            std::thread::Builder::new().name("sasl".to_owned()).spawn(move || match Api::load(directories, name) {
                Ok(api) => {
                    let _ = ready.send(Connection::new(&api).map(|connection| connection.mechanisms()));
                    serve(&api, queue);
                }
                Err(error) => drop(ready.send(Err(error))),
            });
        thread.map_err(|error| error.to_string())?;
        Ok(Cyrus { jobs, mechanisms: loaded.recv().map_err(|_| STOPPED)??, sessions: Cell::new(0) })
    }

    /// Returns the installed mechanisms that `mech_list` allows.
    pub fn mechanisms(&self) -> &[String] {
        &self.mechanisms
    }

    pub fn session(&self) -> Session<'_> {
        Session { library: self, number: self.sessions.replace(self.sessions.get() + 1) }
    }
}

impl Session<'_> {
    pub async fn step(&self, message: SaslMessage) -> Result<Reply, &'static str> {
        let (sender, reply) = oneshot::channel();
        self.library.jobs.send(Job::Step(self.number, message, sender)).map_err(|_| STOPPED)?;
        reply.await.map_err(|_| STOPPED)
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        let _ = self.library.jobs.send(Job::End(self.number));
    }
}

fn serve(api: &Api, jobs: mpsc::Receiver<Job>) {
    let mut sessions = HashMap::new();
    for job in jobs {
        match job {
            Job::Step(number, message, reply) => {
                let _ = reply.send(match sessions.entry(number).or_insert_with(|| Connection::new(api)) {
                    Ok(connection) => connection.step(&message),
                    Err(error) => Reply::Unavailable(error.clone()),
                });
            }
            Job::End(number) => drop(sessions.remove(&number)),
        }
    }
}

type Text = *const c_char;
type Handle = *mut c_void;

#[repr(C)]
struct Callback {
    id: c_ulong,
    function: Option<extern "C" fn(Handle, c_int, Text) -> c_int>,
    context: Handle,
}

/// The default would write every failure to syslog, without a rate limit.
extern "C" fn discard_log(_context: Handle, _level: c_int, _message: Text) -> c_int {
    SASL_OK
}

struct Api {
    set_path: unsafe extern "C" fn(c_int, Text) -> c_int,
    server_init: unsafe extern "C" fn(*const Callback, Text) -> c_int,
    server_new: unsafe extern "C" fn(Text, Text, Text, Text, Text, *const Callback, c_uint, *mut Handle) -> c_int,
    server_start: unsafe extern "C" fn(Handle, Text, Text, c_uint, *mut Text, *mut c_uint) -> c_int,
    server_step: unsafe extern "C" fn(Handle, Text, c_uint, *mut Text, *mut c_uint) -> c_int,
    listmech: unsafe extern "C" fn(Handle, Text, Text, Text, Text, *mut Text, *mut c_uint, *mut c_int) -> c_int,
    getprop: unsafe extern "C" fn(Handle, c_int, *mut Text) -> c_int,
    setprop: unsafe extern "C" fn(Handle, c_int, Text) -> c_int,
    errstring: unsafe extern "C" fn(c_int, Text, *mut Text) -> Text,
    dispose: unsafe extern "C" fn(*mut Handle),
}

impl Api {
    fn load(directories: Option<String>, name: String) -> Result<Api, String> {
        let api = Api::link().map_err(|error| {
            format!("cannot load libsasl2 ({error}): install it and its modules, or use saslUsersFile instead")
        })?;
        // The library keeps these pointers for the life of the process.
        let leak = |text: String| CString::new(text).map(CString::into_raw).map_err(|error| error.to_string());
        let callbacks = Box::leak(Box::new([
            Callback { id: SASL_CB_LOG, function: Some(discard_log), context: null_mut() },
            Callback { id: 0, function: None, context: null_mut() },
        ]));
        // SAFETY: the strings and the callback list are terminated and never freed.
        unsafe {
            if let Some(directories) = directories {
                api.check((api.set_path)(SASL_PATH_TYPE_CONFIG, leak(directories)?))?;
            }
            api.check((api.server_init)(callbacks.as_ptr(), leak(name)?))?;
        }
        Ok(api)
    }

    fn link() -> Result<Api, libloading::Error> {
        // SAFETY: the types are those of <sasl/sasl.h>, and the library is never unloaded.
        unsafe {
            let library =
                libloading::Library::new(FILE_NAMES[0]).or_else(|_| libloading::Library::new(FILE_NAMES[1]))?;
            let library = Box::leak(Box::new(library));
            Ok(Api {
                set_path: *library.get("sasl_set_path")?,
                server_init: *library.get("sasl_server_init")?,
                server_new: *library.get("sasl_server_new")?,
                server_start: *library.get("sasl_server_start")?,
                server_step: *library.get("sasl_server_step")?,
                listmech: *library.get("sasl_listmech")?,
                getprop: *library.get("sasl_getprop")?,
                setprop: *library.get("sasl_setprop")?,
                errstring: *library.get("sasl_errstring")?,
                dispose: *library.get("sasl_dispose")?,
            })
        }
    }

    fn check(&self, code: c_int) -> Result<(), String> {
        (code == SASL_OK).then_some(()).ok_or_else(|| self.describe(code))
    }

    fn describe(&self, code: c_int) -> String {
        // SAFETY: sasl_errstring returns a static string for any code.
        format!("libsasl2: {}", unsafe { copy((self.errstring)(code, null(), null_mut())) }.unwrap_or_default())
    }
}

/// Returns `None` for a null pointer or invalid UTF-8.
///
/// # Safety
/// `text` must be null or point to a NUL-terminated string.
unsafe fn copy(text: Text) -> Option<String> {
    (!text.is_null()).then(|| CStr::from_ptr(text))?.to_str().ok().map(str::to_owned)
}

/// A `sasl_conn_t`. Its default security properties rule out a security layer.
struct Connection<'a> {
    api: &'a Api,
    handle: Handle,
    is_started: bool,
}

impl Connection<'_> {
    fn new(api: &Api) -> Result<Connection<'_>, String> {
        let mut handle = null_mut();
        // SAFETY: every argument but the service name and the result is optional.
        api.check(unsafe {
            (api.server_new)(c"amqp".as_ptr(), null(), null(), null(), null(), null(), SASL_SUCCESS_DATA, &mut handle)
        })?;
        Ok(Connection { api, handle, is_started: false })
    }

    fn mechanisms(self) -> Vec<String> {
        let mut list = null();
        // SAFETY: the handle is valid, and the list is copied before the handle is disposed of.
        let list = unsafe {
            // EXTERNAL is listed only for a connection that has an external identity.
            (self.api.setprop)(self.handle, SASL_AUTH_EXTERNAL, c"certificate".as_ptr());
            (self.api.listmech)(self.handle, null(), null(), c" ".as_ptr(), null(), &mut list, null_mut(), null_mut());
            copy(list)
        };
        list.unwrap_or_default().split_whitespace().map(str::to_owned).collect()
    }

    fn step(&mut self, message: &SaslMessage) -> Reply {
        let mechanism = CString::new(message.mechanism.as_str()).unwrap_or_default();
        // The library expects a NUL after the input.
        let terminated = message.data.as_ref().map(|data| zeroize::Zeroizing::new([&data[..], &[0]].concat()));
        let (input, length) =
            terminated.as_ref().map_or((null(), 0), |data| (data.as_ptr().cast(), data.len() as c_uint - 1));
        let (mut output, mut output_length, mut user) = (null(), 0, null());
        // SAFETY: the handle is valid and `input` has `length` bytes. Results are copied before the next call.
        unsafe {
            let code = match std::mem::replace(&mut self.is_started, true) {
                false => (self.api.server_start)(
                    self.handle,
                    mechanism.as_ptr(),
                    input,
                    length,
                    &mut output,
                    &mut output_length,
                ),
                true => (self.api.server_step)(self.handle, input, length, &mut output, &mut output_length),
            };
            let has_output = matches!(code, SASL_OK | SASL_CONTINUE) && !output.is_null() && output_length > 0;
            let data =
                has_output.then(|| std::slice::from_raw_parts(output.cast::<u8>(), output_length as usize).to_vec());
            match code {
                SASL_CONTINUE => Reply::Challenge(data.unwrap_or_default()),
                // The library's default proxy policy has already refused a different authorization identity.
                SASL_OK => match ((self.api.getprop)(self.handle, SASL_USERNAME, &mut user), copy(user)) {
                    (SASL_OK, Some(user)) => Reply::Accepted { user, data },
                    _ => Reply::Refused("libsasl2 returned no valid user name".to_owned()),
                },
                SASL_TRYAGAIN | SASL_UNAVAIL => Reply::Unavailable(self.api.describe(code)),
                _ => Reply::Refused(self.api.describe(code)),
            }
        }
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        // SAFETY: the handle is valid and is not used again.
        unsafe { (self.api.dispose)(&mut self.handle) }
    }
}
