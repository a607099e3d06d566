//! Records the operations of all clients, and checks that each key is linearizable.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use raft_admin::failure::{Failure, OrFail};
use raft_kv::linearizability::{Moment, Register, Value};

use super::super::store::api::Error;
use super::super::store::client::{Client, Hosts};
use super::super::store::range::Key;

#[derive(Default)]
pub(crate) struct History {
    registers: RefCell<BTreeMap<Key, Register>>,
    clock: Cell<Moment>,
    /// The number of writes that were acknowledged.
    pub(crate) writes: Cell<u64>,
    /// The number of writes whose outcome is unknown.
    pub(crate) unknown: Cell<u64>,
    pub(crate) reads: Cell<u64>,
}

impl History {
    /// Writes a new value. Returns whether the write was acknowledged.
    pub(crate) async fn put(&self, client: &Client<impl Hosts>, key: Key) -> Result<bool, Failure> {
        let began = self.now();
        let value: Value = began;
        // Recorded before it is sent, because this future may be dropped.
        self.record(key, |register| register.write(value, began, None));
        let result = client.put(key, value.to_string()).await;
        if let Err(Error::Unknown(_)) = result {
            self.unknown.update(|count| count + 1);
            return Ok(false);
        }
        result.or_fail(|| format!("cannot write key {key}"))?;
        let ended = Some(self.now());
        self.record(key, |register| register.write(value, began, ended));
        self.writes.update(|count| count + 1);
        Ok(true)
    }

    pub(crate) async fn get(&self, client: &Client<impl Hosts>, key: Key) -> Result<(), Failure> {
        let began = self.now();
        let value = client.get(key).await;
        let value = value.or_fail(|| format!("cannot read key {key}"))?;
        let value = value.map(|text| text.parse()).transpose();
        let value = value.or_fail(|| format!("key {key} has a value that no client wrote"))?;
        let ended = self.now();
        self.record(key, |register| register.read(value, began, ended));
        self.reads.update(|count| count + 1);
        Ok(())
    }

    /// Fails if a key has lost an acknowledged write, or a read has returned a stale value.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        for (key, register) in self.registers.borrow().iter() {
            if let Some(violation) = register.violations().first() {
                let reason = format!("the history of key {key} is not linearizable: {violation}");
                return Err(Failure::new(reason));
            }
        }
        Ok(())
    }

    fn record(&self, key: Key, operation: impl FnOnce(&mut Register)) {
        operation(self.registers.borrow_mut().entry(key).or_default());
    }

    fn now(&self) -> Moment {
        self.clock.update(|moment| moment + 1);
        self.clock.get()
    }
}
