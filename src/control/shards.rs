//! The shards as control asks them: each question in an order, its answer awaited.
//!
//! Whoever awaits an answer holds nothing up: the reader of reports passes it on. A shard that has ended answers nothing any
//! more; then there is none.

use crate::dispatch::details::{Details, RouterDetails};
use crate::dispatch::{ConnectionRow, Dispatch, LinkRow, Notification, Page, RouterRow, Rows, Table};
use crate::routing::AddressRow;
use crate::shard::{Change, Command, Handover, Mailbox, Order, Side};
use crate::time::Time;
use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// When a full queue is offered an order again.
const RETRY: Duration = Duration::from_millis(1);

/// All rows of a table, of all shards, at about one time.
#[derive(Clone)]
pub enum Collected {
    Router(Rc<RouterRow>, RouterDetails),
    Links(Rc<Vec<LinkRow>>, Rc<Details>),
    Addresses(Rc<Vec<AddressRow>>, Rc<Details>),
    Connections(Rc<Vec<ConnectionRow>>),
}

#[derive(Default)]
struct Collector {
    waiting: RefCell<Vec<oneshot::Sender<Collected>>>,
    is_running: Cell<bool>,
}

pub struct Shards {
    mailboxes: Vec<Arc<Mailbox>>,
    /// Who waits for changes, by their tickets.
    changes: RefCell<HashMap<u64, oneshot::Sender<bool>>>,
    /// Callers that wait for a result, by ticket.
    calls: RefCell<HashMap<u64, oneshot::Sender<Box<dyn Any + Send>>>>,
    next_ticket: Cell<u64>,
    /// A table each.
    collectors: [Collector; TABLES],
}

const TABLES: usize = 4;

impl Shards {
    pub fn new(mailboxes: impl IntoIterator<Item = Arc<Mailbox>>) -> Rc<Shards> {
        let mailboxes = mailboxes.into_iter().collect();
        Rc::new(Shards {
            mailboxes,
            changes: RefCell::default(),
            calls: RefCell::default(),
            next_ticket: Cell::new(0),
            collectors: Default::default(),
        })
    }

    pub fn len(&self) -> usize {
        self.mailboxes.len()
    }

    /// A shard made a change, or couldn't.
    pub fn done(&self, ticket: u64, done: bool) {
        if let Some(waiting) = self.changes.borrow_mut().remove(&ticket) {
            let _ = waiting.send(done);
        }
    }

    /// Gives an order, when there is room for it.
    pub async fn order(&self, shard: usize, mut order: Order) {
        let Some(mailbox) = self.mailboxes.get(shard) else { return };
        while let Err(back) = mailbox.order(order) {
            order = back;
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Gives all shards the same order.
    pub async fn order_all(&self, order: impl Fn() -> Order) {
        for shard in 0..self.len() {
            self.order(shard, order()).await;
        }
    }

    /// Queues a command, waiting while the shard's queue is full. Only the commands of one task keep their order.
    pub(super) async fn command(&self, shard: usize, mut command: Command) {
        let Some(mailbox) = self.mailboxes.get(shard) else { return };
        while let Err(back) = mailbox.command(command) {
            command = back;
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Gives a shard a socket that the control thread connected or upgraded.
    pub(super) async fn hand_over(&self, shard: usize, socket: OwnedFd, handover: Handover) {
        let settings = match &handover.side {
            Side::Dialed(dialed) => &dialed.engine,
            Side::Accepted(acceptance, _) => &acceptance.engine,
        };
        // Its router annotations can reach any shard, which must then strip them for other connections.
        if !settings.strip_incoming {
            for other in (0..self.len()).filter(|other| *other != shard) {
                let settings = settings.clone();
                self.call(other, move |dispatch, _| dispatch.listens(&settings)).await;
            }
        }
        self.command(shard, Command::Connect(socket, Box::new(handover))).await;
    }

    /// Queues a short function to run on a shard.
    pub(super) async fn run(&self, shard: usize, task: impl FnOnce(&mut Dispatch, Time) + Send + 'static) {
        self.command(shard, Command::Run(Box::new(task))).await;
    }

    /// Queues a short function to run on every shard.
    pub(super) async fn run_all(&self, task: impl FnOnce(&mut Dispatch, Time) + Clone + Send + 'static) {
        for shard in 0..self.len() {
            self.run(shard, task.clone()).await;
        }
    }

    /// Runs a short function on a shard and returns its result.
    pub(super) async fn call<R: Send + 'static>(
        &self,
        shard: usize,
        task: impl FnOnce(&mut Dispatch, Time) -> R + Send + 'static,
    ) -> Option<R> {
        self.mailboxes.get(shard)?;
        let ticket = self.next_ticket.replace(self.next_ticket.get() + 1);
        let (sender, receiver) = oneshot::channel();
        self.calls.borrow_mut().insert(ticket, sender);
        let task = move |dispatch: &mut Dispatch, now| {
            let value = Box::new(task(dispatch, now));
            dispatch.notify(Notification::Reply { ticket, value });
        };
        self.run(shard, task).await;
        receiver.await.ok()?.downcast().ok().map(|result| *result)
    }

    /// Completes a [`Shards::call`].
    pub(super) fn reply(&self, ticket: u64, value: Box<dyn Any + Send>) {
        if let Some(caller) = self.calls.borrow_mut().remove(&ticket) {
            let _ = caller.send(value);
        }
    }

    async fn page(&self, shard: usize, table: Table, from: u32) -> Option<(Page, Details)> {
        self.call(shard, move |dispatch, now| dispatch.detailed_page(table, from, now)).await
    }

    /// Has a shard make a change; whether it could.
    pub async fn change(&self, shard: usize, change: Change) -> bool {
        let ticket = self.next_ticket.replace(self.next_ticket.get() + 1);
        let (sender, receiver) = oneshot::channel();
        self.changes.borrow_mut().insert(ticket, sender);
        self.order(shard, Order::Change { ticket, change }).await;
        receiver.await.unwrap_or(false)
    }

    /// Has every shard make a change; whether any could.
    pub async fn change_all(&self, change: impl Fn() -> Change) -> bool {
        let mut any = false;
        for shard in 0..self.len() {
            any |= self.change(shard, change()).await;
        }
        any
    }

    /// All rows of a table as they are now or a little later: who asks while rows are being collected gets the next lot,
    /// together with all others who do.
    pub async fn collect(self: &Rc<Shards>, table: Table) -> Option<Collected> {
        let (sender, receiver) = oneshot::channel();
        let collector = &self.collectors[table as usize];
        collector.waiting.borrow_mut().push(sender);
        if !collector.is_running.replace(true) {
            tokio_uring::spawn(run(self.clone(), table));
        }
        receiver.await.ok()
    }

    async fn all_rows(&self, table: Table) -> Collected {
        let mut details = Details::default();
        let mut all = match table {
            Table::Router => Rows::Router(Box::default()),
            Table::Links => Rows::Links(Vec::new()),
            Table::Addresses => Rows::Addresses(Vec::new()),
            Table::Connections => Rows::Connections(Vec::new()),
        };
        for shard in 0..self.len() {
            let mut from = Some(0);
            while let Some(at) = from {
                let Some((Page { rows, next }, more)) = self.page(shard, table, at).await else { break };
                add(&mut all, rows);
                details.merge(more);
                from = next;
            }
        }
        match all {
            Rows::Router(row) => Collected::Router(Rc::from(row), details.router),
            Rows::Links(mut rows) => {
                details.complete_links(&mut rows);
                Collected::Links(rows.into(), details.into())
            }
            Rows::Addresses(mut rows) => {
                merge_served(&mut rows);
                Collected::Addresses(rows.into(), details.into())
            }
            Rows::Connections(mut rows) => {
                rows.sort_unstable_by_key(|row| row.number);
                Collected::Connections(rows.into())
            }
        }
    }
}

/// Collects for those who wait, until nobody does.
async fn run(shards: Rc<Shards>, table: Table) {
    let collector = &shards.collectors[table as usize];
    loop {
        let waiting = collector.waiting.take();
        if waiting.is_empty() {
            collector.is_running.set(false);
            return;
        }
        let rows = shards.all_rows(table).await;
        for one in waiting {
            let _ = one.send(rows.clone());
        }
    }
}

fn add(all: &mut Rows, more: Rows) {
    match (all, more) {
        (Rows::Router(all), Rows::Router(more)) => all.add(&more),
        (Rows::Links(all), Rows::Links(more)) => all.extend(more),
        (Rows::Addresses(all), Rows::Addresses(more)) => all.extend(more),
        (Rows::Connections(all), Rows::Connections(more)) => all.extend(more),
        _ => debug_assert!(false, "rows of another table"),
    }
}

/// Merges the rows of addresses that exist on every shard: those that the router serves itself, and other routers.
fn merge_served(rows: &mut Vec<AddressRow>) {
    let mut first: HashMap<String, usize> = HashMap::new();
    for row in std::mem::take(rows) {
        if row.in_process > 0 || !row.key.starts_with('M') {
            let index = *first.entry(row.key.clone()).or_insert(rows.len());
            if let Some(known) = rows.get_mut(index) {
                known.counters.add(&row.counters);
                known.senders += row.senders;
                continue;
            }
        }
        rows.push(row);
    }
}
