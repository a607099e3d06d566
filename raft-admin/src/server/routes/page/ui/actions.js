// What the buttons do.

/** @import { Field } from "./dialog.js" */
/** @import { Cluster, Effect, LogId, NodeId, Setting, StopVerdict } from "./types.js" */
import { ID_MAX, TIMEOUT, call, messageOf, needsToken, poll, send, sleep, token } from "./api.js";
import { ask, choose, showEffect, tell } from "./dialog.js";
import { make } from "./dom.js";

/** @type {Cluster | undefined} */
let cluster;
/**
 * The newest known entry with a membership.
 * @type {LogId | undefined}
 */
let newest;
/**
 * The entry whose membership the operator sees while choosing what to do.
 * @type {LogId | undefined}
 */
let seen;

/**
 * Takes note of the state of the group.
 * @param {Cluster} view
 */
export function follow(view) {
  cluster = view;
  const leader = view.nodes.find((node) => node.id === view.leader)?.report;
  if (leader) learn(leader.membership_at);
  showEffect();
}

/** @param {LogId} entry */
function learn(entry) {
  if (!newest || entry.term > newest.term || (entry.term === newest.term && entry.index > newest.index)) newest = entry;
}

/**
 * Carries out the action of a button, and tells its result.
 * @param {string} name
 * @param {NodeId} member The node of the button's row.
 */
export async function act(name, member) {
  seen = newest;
  try {
    const done = await actions[name](member);
    if (done) tell(done);
  } catch (failure) {
    await tellFailure(failure);
  }
}

/**
 * Tells why an action has failed, and asks for a token if one would help.
 * @param {unknown} failure
 */
export async function tellFailure(failure) {
  if (!needsToken(failure)) return tell(messageOf(failure), true);

  tell("Nothing was done. Enter a token, and repeat the action.", true);
  const url = new URL(".", location.href).href.replace(/\/groups\/\d+\/$|\/$/, "");
  await askForToken(
    `Changes need a token. Enter the operate_token. If the node has no [access], run this on its machine, with its own port: raftctl token --nodes ${url}`,
  );
}

/** @param {string} question */
export async function askForToken(question) {
  const asked = await ask(question, { fields: [{ name: "token", label: "Token", type: "password" }], confirm: "Continue" });
  if (asked) token.set(asked.token.value);
}

/** @param {"node" | "host"} server */
export function askForMissingToken(server) {
  const problem = token.get() ? "does not accept that token" : "asks for a token";
  return askForToken(`This ${server} ${problem}. Enter its read_token, or its operate_token to make changes.`);
}

/** @type {(name: string, label: string, value?: string) => Field} */
const text = (name, label, value = "") => ({ name, label, type: "text", value });
/** @type {(label: string) => Field} A field of the type "number" would round a large id. */
const newId = (label) => ({ ...text("id", label, nextId()), inputMode: "numeric", pattern: "[1-9][0-9]*" });
/** @type {(asked: Record<string, HTMLInputElement>) => {id: bigint, address: string}} */
const newMember = (asked) => ({ id: BigInt(asked.id.value), address: asked.address.value });
/** @type {(text: string) => () => Effect} */
const warning = (text) => () => ({ allowed: true, tolerance: 0, text });
const UNKNOWN = warning("no leader answers, so the effect on the fault tolerance is not known");
/** @type {(id: NodeId, change: "if_removed" | "if_replaced") => () => Effect} */
const effect = (id, change) => () => cluster?.nodes.find((node) => node.id === id)?.[change] ?? UNKNOWN();

/** The id after the greatest one in use. Empty if there is none. */
function nextId() {
  const ids = (cluster?.nodes ?? []).map((node) => BigInt(node.id));
  const greatest = ids.reduce((one, other) => (one > other ? one : other), 0n);
  return greatest < ID_MAX ? String(greatest + 1n) : "";
}

/**
 * @param {string} path
 * @param {object} body
 */
function request(path, body) {
  tell("Waiting for the group…");
  return call(path, body);
}

/**
 * Changes the membership, unless it is no longer the one that the operator has seen.
 * @param {object} body
 * @param {string} done
 */
async function change(body, done) {
  const unchanged_since = seen && { index: BigInt(seen.index), term: BigInt(seen.term) };
  learn(await request("members", { ...body, unchanged_since }));
  return done;
}

/**
 * Each action returns its result in words, or nothing if the operator has cancelled it.
 * @type {Record<string, (id: NodeId) => Promise<string | null | void>>}
 */
const actions = {
  async add() {
    const learner = { name: "learner", label: "Only as a learner, which does not vote", type: "checkbox", required: false };
    const fields = [newId("Node id"), text("address", "The address at which the other nodes reach it"), learner];
    const asked = await ask("Add a member", { fields });
    if (!asked) return;
    const member = newMember(asked);
    return change({ [asked.learner.checked ? "add_learners" : "add"]: [member] }, `Node ${member.id} is a member.`);
  },
  snapshot: async () => `The snapshot ends with entry ${(await request("snapshot", {})).last}.`,
  async restore() {
    const fields = [{ name: "file", label: "The backup file", type: "file" }];
    const danger = warning("every node loses everything that was written since the backup. The members stay the same");
    const file = (await ask("Restore a backup?", { fields, confirm: "Restore", danger }))?.file.files?.[0];
    if (!file) return;
    await request("restore", file);
    return "The backup is the state of the group.";
  },
  async backup() {
    tell("Downloading the backup…");
    const link = make("a", { download: "raft.backup", href: URL.createObjectURL(await (await send("backup")).blob()) });
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
    return "The backup is in the file raft.backup.";
  },
  token: () => askForToken("Use a different token"),
  async found() {
    const danger = warning("a group of one node cannot lose any node. If the group already exists elsewhere, this causes split brain");
    if (!(await ask("Bootstrap a new group with this node as its only member?", { confirm: "Bootstrap", danger }))) return;
    await request("found", {});
    return "The group is bootstrapped.";
  },
  async abort() {
    if (!(await ask("Abort the membership change?"))) return;
    await request("members", { abort: true });
    return "The change was aborted.";
  },
  async member(id) {
    const choice = await choose(
      `Node ${id}`,
      [
        ["lead", "Transfer the leadership to it"],
        ["drain", "Drain it for maintenance"],
        ["promote", "Promote it to a voter"],
        ["prioritize", "Set its priority as leader…"],
        ["configure", "Change its settings…"],
        ["compact", "Take a snapshot, so that its log gets shorter"],
      ],
      [
        ["move", "Change its address…"],
        ["demote", "Demote it to a learner…"],
        ["replace", "Replace it with a new node…"],
        ["remove", "Remove it…"],
      ],
    );
    return actions[choice]?.(id);
  },
  lead: async (id) => `Node ${(await request("transfer", { to: BigInt(id) })).leader} leads.`,
  async drain(id) {
    await change({ set_priority: [[BigInt(id), 0]] }, "");
    if ((await poll("cluster")).leader === id) await request("transfer", {});
    // A new leader first has to hear its followers.
    const end = performance.now() + TIMEOUT;
    for (;;) {
      const { safe, reason } = await stopVerdict(id);
      if (safe) return `Node ${id} is drained. Node ${id} can be stopped: ${reason}.`;
      if (performance.now() > end) throw new Error(`Node ${id} is drained. Do not stop node ${id}: ${reason}.`);
      await sleep(200);
    }
  },
  promote: (id) => change({ promote: [BigInt(id)] }, `Node ${id} votes.`),
  async prioritize(id) {
    const fields = [{ name: "priority", label: "From 0, the lowest, to 255", type: "number", min: "0", max: "255", value: "100" }];
    const asked = await ask(`The priority of node ${id}`, { fields });
    return asked && change({ set_priority: [[BigInt(id), Number(asked.priority.value)]] }, `Node ${id} has priority ${asked.priority.value}.`);
  },
  async configure(id) {
    /** @type {{settings: Setting[]}} */
    const { settings } = await call(`settings?node=${id}`);
    const free = settings.filter((setting) => !setting.needs_restart);
    const name = await choose(
      `A setting of node ${id}, until it restarts`,
      free.map(({ name, value }) => [name, `${name}: ${value ?? "off"}`]),
    );
    const chosen = free.find((setting) => setting.name === name);
    const asked = chosen && (await ask(`Node ${id}`, { fields: [text("value", `${name}, or "off"`, String(chosen.value ?? "off"))] }));
    if (!asked) return;
    const { changed } = await request(`settings?node=${id}`, { [name]: parsed(asked.value.value) });
    return `Node ${id}: ${changed.join(", ") || "nothing has changed"}.`;
  },
  compact: async (id) => `The snapshot of node ${id} ends with entry ${(await request(`snapshot?node=${id}`, {})).last}.`,
  async move(id) {
    const danger = warning(`a wrong address cuts node ${id} off as if it were stopped: ${(await stopVerdict(id)).reason}`);
    const asked = await ask(`Node ${id} has moved`, { fields: [text("address", "Its new address")], confirm: "Change the address", danger });
    const address = asked?.address.value;
    return address && change({ set_address: [{ id: BigInt(id), address }] }, `Node ${id} is reached at ${address}.`);
  },
  async demote(id) {
    const asked = await ask(`Demote node ${id} to a learner?`, { confirm: "Demote", danger: effect(id, "if_removed") });
    return asked && change({ demote: [BigInt(id)] }, `Node ${id} is a learner.`);
  },
  async replace(id) {
    const fields = [newId("The id of the new node"), text("address", "Its address")];
    const asked = await ask(`Replace node ${id}`, { fields, confirm: "Replace", danger: effect(id, "if_replaced") });
    if (!asked) return;
    const member = newMember(asked);
    return change({ remove: [BigInt(id)], add: [member] }, `Node ${member.id} has replaced node ${id}.`);
  },
  async remove(id) {
    const asked = await ask(`Remove node ${id} from the group?`, { confirm: "Remove", danger: effect(id, "if_removed") });
    return asked && change({ remove: [BigInt(id)] }, `Node ${id} is removed.`);
  },
};

/**
 * @param {NodeId} id
 * @returns {Promise<StopVerdict>}
 */
const stopVerdict = (id) => poll(`can-stop?node=${id}`).catch((failure) => ({ safe: false, reason: messageOf(failure) }));

/**
 * Reads numbers, `true`, `false` and `off`. Everything else is text, as in the configuration file.
 * @param {string} value
 */
function parsed(value) {
  try {
    return value === "off" ? null : JSON.parse(value);
  } catch {
    return value;
  }
}
