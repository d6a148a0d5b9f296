//! A library for `LD_PRELOAD` that delays threads at random around their I/O and waits.
//!
//! It exposes code that assumes an order between shards, the control thread and clients. `tests/run test --jitter`
//! loads it. The wrappers also run inside allocators and locks, so the delay must use neither.

use std::cell::Cell;
use std::ffi::{c_long, c_void, CStr};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicPtr, Ordering};
use std::time::{Duration, Instant};

const DELAY_MAX: Duration = Duration::from_millis(50);
/// A thread sleeps for at most a third of the time, and can save up this much.
const BUDGET_MAX: Duration = Duration::from_millis(250);
/// A thread draws the share of calls to delay once per phase, so that it falls behind while others run freely.
const DELAYED_PERCENT: [u64; 6] = [0, 0, 0, 8, 30, 100];
const PHASE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
struct Pace {
    started: Instant,
    last_call: Instant,
    budget: Duration,
}

thread_local! {
    static PACE: Cell<Option<Pace>> = const { Cell::new(None) };
}

fn random(seed: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    hasher.finish()
}

fn maybe_sleep() {
    let now = Instant::now();
    let Pace { started, last_call, budget } =
        PACE.get().unwrap_or(Pace { started: now, last_call: now, budget: BUDGET_MAX });
    let mut budget = BUDGET_MAX.min(budget + (now - last_call) / 3);
    let phase = (now - started).as_millis() / PHASE.as_millis();
    let percent = DELAYED_PERCENT[random((started, phase)) as usize % DELAYED_PERCENT.len()];
    if budget >= DELAY_MAX && random(now) % 100 < percent {
        let delay = DELAY_MAX / (1 << (random((now, phase)) % 7));
        budget -= delay;
        // SAFETY: `errno` is local to this thread.
        unsafe {
            let errno = *libc::__errno_location();
            std::thread::sleep(delay);
            *libc::__errno_location() = errno;
        }
    }
    PACE.set(Some(Pace { started, last_call: now, budget }));
}

/// On x86-64 and AArch64, this forwards any call with up to seven integer or pointer arguments.
type Function = unsafe extern "C" fn(c_long, c_long, c_long, c_long, c_long, c_long, c_long) -> c_long;

macro_rules! wrap {
    ($($name:ident),*) => {$(
        #[no_mangle]
        unsafe extern "C" fn $name(a: c_long, b: c_long, c: c_long, d: c_long, e: c_long, f: c_long, g: c_long) -> c_long {
            static ORIGINAL: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
            if ORIGINAL.load(Ordering::Relaxed).is_null() {
                let name = CStr::from_bytes_with_nul_unchecked(concat!(stringify!($name), "\0").as_bytes());
                ORIGINAL.store(libc::dlsym(libc::RTLD_NEXT, name.as_ptr()), Ordering::Relaxed);
            }
            let original = std::mem::transmute::<*mut c_void, Function>(ORIGINAL.load(Ordering::Relaxed));
            maybe_sleep();
            let result = original(a, b, c, d, e, f, g);
            maybe_sleep();
            result
        }
    )*};
}

// `syscall` covers io_uring and futexes.
wrap!(syscall, epoll_wait, poll, accept4, connect, recv, send, sendmsg, write, writev);
