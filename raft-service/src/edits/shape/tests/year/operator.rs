//! The releases, operations and clients of one year, and the model of what they were promised.

use std::collections::BTreeSet;

use super::cluster::{Cluster, Executable, Proposed, Snapshot};
use super::program::{Values, Write};
use super::release::{Dice, Edit, Meaning, NULL, Release, SAFE_EDITS, TABLES, UNSAFE_EDITS};

pub(super) struct Year {
    dice: Dice,
    cluster: Cluster,
    /// Whether it has only safe edits, and abandons only the rollouts that need no consent for that.
    is_careful: bool,
    /// The releases that have reached every node. The last one is current.
    history: Vec<Executable>,
    built: Vec<&'static Release>,
    next_id: u64,
    /// For each group.
    acknowledged: Vec<Vec<Write>>,
    /// The fields that were retired, or whose loss was accepted.
    forfeited: BTreeSet<Meaning>,
    /// The verbs with which a command was acknowledged.
    used_verbs: BTreeSet<Meaning>,
    backup: Option<Backup>,
    pub(super) events: Vec<(&'static str, String)>,
}

struct Backup {
    group: usize,
    snapshot: Snapshot,
    release: &'static Release,
    acknowledged: Vec<Write>,
}

/// The operator's answer if a rejection offers to drop values.
#[derive(Clone, Copy, PartialEq)]
enum Losses {
    Accept,
    Decline,
}

const RELEASES: usize = 12;

impl Year {
    pub(super) fn new(seed: u64) -> Self {
        let first = Executable::build(Release::first());
        let cluster = Cluster::new(&first, seed % 2 == 1);

        Self {
            dice: Dice(seed),
            acknowledged: vec![Vec::new(); cluster.groups()],
            cluster,
            is_careful: seed.is_multiple_of(3),
            next_id: first.release.build,
            built: vec![first.release],
            history: vec![first],
            forfeited: BTreeSet::new(),
            used_verbs: BTreeSet::new(),
            backup: None,
            events: Vec::new(),
        }
    }

    pub(super) fn run(&mut self) {
        for _ in 0..RELEASES {
            self.write();
            self.release();
            self.write();

            match self.dice.below(7) {
                0 => self.back_up(),
                1 => self.restore(),
                2 => self.replace_machine(&self.current()),
                _ if self.is_careful => self.move_group(),
                3 => self.boot_old_image(),
                4 | 5 => self.roll_back(),
                _ => self.move_group(),
            }
        }
        self.check();
    }

    fn release(&mut self) {
        let is_safe = self.is_careful || self.dice.one_in(2);
        let edit = self
            .dice
            .pick(if is_safe { SAFE_EDITS } else { UNSAFE_EDITS });
        let mut next = self.build(self.current().release, edit);
        if !self.cluster.has_stored_hidden_fields(next.release) {
            // A field that is hidden before it was ever stored is not a part of the state, like one with `#[serde(skip)]`.
            next = self.build(self.current().release, Edit::Rebuild);
        }
        self.forfeited.extend(&next.release.given_up);

        let is_reversible = edit != Edit::AddField { default: Some(1) };
        let stops_halfway = (is_reversible || !self.is_careful) && self.dice.one_in(5);
        let count = if stops_halfway {
            2
        } else {
            self.cluster.nodes.len()
        };
        self.roll_out(&next, count, Losses::Decline);
    }

    /// With the old executable, or with a revert.
    fn roll_back(&mut self) {
        let [.., former, _] = self.history.as_slice() else {
            return;
        };
        let mut former = former.clone();
        if self.dice.one_in(2) {
            former = self.build(former.release, Edit::Rebuild);
        }

        let losses = self.dice.pick(&[Losses::Accept, Losses::Decline]);
        self.roll_out(&former, self.cluster.nodes.len(), losses);
    }

    /// Gives `next` to `count` nodes. Unless it reaches all, they go back.
    fn roll_out(&mut self, next: &Executable, count: usize, losses: Losses) {
        self.cluster.idle();

        let size = self.cluster.nodes.len();
        let reached = (0..count)
            .take_while(|id| self.deploy(*id, next, losses))
            .count();
        if reached == size {
            return self.history.push(next.clone());
        }

        // A node that is rejected on its way back keeps the newer program until the next rollout.
        let former = self.current();
        for id in 0..reached {
            self.deploy(id, &former, Losses::Accept);
        }
    }

    /// Whether the node runs `next` afterwards. Otherwise it has its former program.
    fn deploy(&mut self, id: usize, next: &Executable, losses: Losses) -> bool {
        let former = self.cluster.nodes[id].executable.clone();
        if self.dice.one_in(5) {
            self.events.push(("killed", id.to_string()));
            self.cluster.kill(id);
        } else {
            self.cluster.stop(id);
        }

        self.write();
        let has_started = self.start(id, next, losses);
        if !has_started {
            self.cluster.stop(id);
            self.start_again(id, &former);
        }

        self.write();
        if self.dice.one_in(8) {
            self.move_group();
        }
        has_started
    }

    fn start(&mut self, id: usize, next: &Executable, losses: Losses) -> bool {
        self.events
            .push(("start", format!("{} at {id}", next.release.build)));
        let mut seen = BTreeSet::new();

        while let Err(rejection) = self.cluster.start(id, next) {
            self.events.push(("rejected", rejection.clone()));
            if rejection.contains("skip_serializing") {
                self.events.push(("hidden", String::new()));
            }

            self.check();
            assert!(!self.is_careful, "a safe edit is rejected");
            assert!(seen.insert(rejection.clone()), "the advice does not work");

            if losses == Losses::Decline || !self.accept(id, &rejection) {
                return false;
            }
        }

        self.check();
        true
    }

    fn start_again(&mut self, id: usize, former: &Executable) {
        let has_started = self.start(id, former, Losses::Decline);
        assert!(has_started, "the former program does not start");
    }

    /// Follows the advice of a rejection, if it has any that drops values. Only the fields that it names are forfeited.
    fn accept(&mut self, id: usize, rejection: &str) -> bool {
        let node = &mut self.cluster.nodes[id];

        if let Some((_, value)) = rejection.split_once("accept_loss = ") {
            node.accept_loss = serde_json::from_str(value).unwrap();
        } else if let Some((_, value)) = rejection.split_once("in a rollback, set accept_shape = ")
        {
            node.accept_shape = serde_json::from_str(value).unwrap();
        } else {
            return false;
        }

        for release in &self.built {
            for (table, path) in ["Book", "guests[]"].into_iter().enumerate() {
                let stored = release.stored[table].iter().filter(|item| {
                    rejection.contains(&format!("{}.*.{}@", TABLES[table], item.name))
                });
                let sent = release.sent[table]
                    .iter()
                    .filter(|item| rejection.contains(&format!("{path}.{} ", item.name)));
                self.forfeited
                    .extend(stored.chain(sent).map(|item| item.meaning));
            }
        }

        self.events.push(("accepted", String::new()));
        true
    }

    fn boot_old_image(&mut self) {
        let old = self.history[self.dice.below(self.history.len())].clone();
        self.events.push(("old image", String::new()));
        self.replace_machine(&old);
    }

    fn replace_machine(&mut self, image: &Executable) {
        if !self.is_uniform() {
            return;
        }

        let id = self.dice.below(self.cluster.nodes.len());
        self.events.push(("wiped", id.to_string()));
        self.cluster.wipe(id, |senders| self.dice.pick(senders));
        self.start(id, image, Losses::Decline);
        self.write();

        self.cluster.stop(id);
        if !self.start(id, &self.current(), Losses::Decline) {
            // The old program has stored defaults in fields that are gone.
            self.cluster.wipe(id, |senders| senders[0]);
            self.start_again(id, &self.current());
        }
    }

    fn move_group(&mut self) {
        let group = self.dice.below(self.cluster.groups());
        let members = self.cluster.members(group);
        let Some(to) = (0..self.cluster.nodes.len()).find(|id| !members.contains(id)) else {
            return;
        };

        let from = self.dice.pick(&members);
        if self.cluster.move_replica(group, from, to) {
            self.events
                .push(("moved", format!("group {group} from {from} to {to}")));
        }
        self.check();
    }

    fn back_up(&mut self) {
        let group = self.dice.below(self.cluster.groups());
        let id = self.dice.pick(&self.cluster.serving(group));
        let node = &mut self.cluster.nodes[id];

        self.backup = Some(Backup {
            group,
            snapshot: node.take_snapshot(group),
            release: node.executable.release,
            acknowledged: self.acknowledged[group].clone(),
        });
    }

    fn restore(&mut self) {
        let Some(backup) = self.backup.take().filter(|_| self.is_uniform()) else {
            return;
        };
        let Some(listed) = self.cluster.restore(backup.group, &backup.snapshot) else {
            return assert!(!self.is_careful, "a backup is rejected");
        };

        let dropped = backup
            .release
            .stored
            .iter()
            .flatten()
            .filter(|field| listed.iter().any(|name| name == field.name));
        self.forfeited.extend(dropped.map(|item| item.meaning));
        self.acknowledged[backup.group] = backup.acknowledged;

        self.events.push((
            "restored",
            format!("group {} without {listed:?}", backup.group),
        ));
        self.check();
    }

    /// Sometimes lets a client write. The later groups are idle for longer.
    fn write(&mut self) {
        let group = self.dice.below(self.cluster.groups());
        if !self.dice.one_in(2 + 4 * group * group) {
            return;
        }

        let serving = self.cluster.serving(group);
        assert!(serving.len() >= 2, "no quorum serves");
        let id = self.dice.pick(&serving);
        let release = self.cluster.nodes[id].executable.release;

        let is_plain = self.dice.one_in(2);
        let write = self.make_write(release, is_plain);
        let proposed = self.cluster.propose(id, group, &write);
        let details = format!("group {group} at {id}: {write:?}");

        match proposed {
            Proposed::Committed => {
                self.events.push(("written", details));
                self.used_verbs.insert(write.verb);
                self.acknowledged[group].push(write);
            }
            Proposed::Held => {
                self.events.push(("held", details));
                assert!(!self.is_uniform(), "a command waits after the rollout");
                assert!(!(is_plain && self.is_careful), "a default waits");
            }
            Proposed::Unencodable => assert!(
                !self.used_verbs.contains(&write.verb),
                "a release has broken a command"
            ),
        }
        self.check();
    }

    /// A plain one has the oldest variants, and only defaults.
    fn make_write(&mut self, release: &Release, is_plain: bool) -> Write {
        let table = self.dice.below(2);
        let [verb, kind] = [&release.verbs, &release.kinds].map(|variants| {
            let oldest = variants.iter().map(|item| item.meaning).min();
            oldest
                .filter(|_| is_plain)
                .unwrap_or_else(|| self.dice.pick(variants).meaning)
        });

        let values: Values = release.sent[table]
            .iter()
            .map(|field| {
                let choices: &[_] = if field.is_option() {
                    &[0, 0, NULL]
                } else {
                    &[0, 0, 1, 7]
                };

                let default = field.default.filter(|_| is_plain);
                let value = default.unwrap_or_else(|| self.dice.pick(choices));
                (field.meaning, value)
            })
            .collect();

        let defaults = release.sent[table]
            .iter()
            .filter(|field| field.default == Some(values[&field.meaning]))
            .map(|field| field.meaning)
            .collect();

        self.next_id += 1;
        Write {
            id: self.next_id,
            verb,
            kind,
            table,
            values,
            defaults,
        }
    }

    /// Every serving replica must have every acknowledged value. Only a program without the field may lack a zero or a default.
    fn check(&mut self) {
        for (id, node) in self.cluster.nodes.iter().enumerate() {
            for (group, replica) in &node.replicas {
                let Some(state) = &replica.state else {
                    continue;
                };

                for write in &mut self.acknowledged[*group] {
                    assert_eq!(
                        state.journal[&write.id],
                        [write.verb, write.kind],
                        "{write:?} at {id}"
                    );

                    let row = state.row(write);
                    write.values.retain(|meaning, _| {
                        row.contains_key(meaning) || !write.defaults.contains(meaning)
                    });

                    for (meaning, value) in write
                        .values
                        .iter()
                        .filter(|(meaning, _)| !self.forfeited.contains(meaning))
                    {
                        assert_eq!(
                            row.get(meaning).unwrap_or(&0),
                            value,
                            "field {meaning} of {write:?} at {id}"
                        );
                    }
                }
            }
        }
    }

    fn build(&mut self, base: &Release, edit: Edit) -> Executable {
        self.next_id += 1;
        let next = Executable::build(base.edited(edit, self.next_id, &mut self.dice));

        self.built.push(next.release);
        self.events.push((
            "built",
            format!("{edit:?} of {}: {:?}", base.build, next.release),
        ));
        next
    }

    fn current(&self) -> Executable {
        self.history.last().unwrap().clone()
    }

    fn is_uniform(&self) -> bool {
        let build = self.current().release.build;
        self.cluster
            .nodes
            .iter()
            .all(|node| node.executable.release.build == build)
    }
}
