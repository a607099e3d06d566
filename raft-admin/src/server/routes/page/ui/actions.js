// What the buttons do. The node says which actions work, and has the words for their effects and their results.

/** @import { Choice, Field } from "./dialog.js" */
/** @import { Cluster, Effect, LogId, NodeId, Setting } from "./types.js" */
import { GROUP, ID_MAX, PRIORITY_DEFAULT, ROOT, call, messageOf, needsToken, poll, send, token } from "./api.js";
import { ask, choose, refreshDialog } from "./dialog.js";
import { make } from "./dom.js";
import { tell, tellDrained, tellError, tellProgress, wordsOf } from "./result.js";

/** Holds the first line of a backup. */
const BEGINNING_BYTES = 1 << 20;

/** @type {Choice[]} */
const CHOICES = [
  ["lead", "Transfer the leadership to it"],
  ["drain", "Drain it for maintenance"],
  ["resume", "Resume it, with the default priority"],
  ["promote", "Promote it to a voter"],
  ["prioritize", "Set its priority as leader…"],
  ["configure", "Change its settings…"],
  ["compact", "Take a snapshot, so that its log gets shorter"],
];
/** @type {Choice[]} */
const DANGEROUS_CHOICES = [
  ["move", "Change its address…"],
  ["demote", "Demote it to a learner…"],
  ["replace", "Replace it with a new node…"],
  ["remove", "Remove it…"],
];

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
 * The last abort from this page. It tells whether it has succeeded.
 * @type {Promise<boolean> | undefined}
 */
let lastAbort;

/**
 * Takes note of the state of the group.
 * @param {Cluster | undefined} view Missing if the node has not given one.
 */
export function follow(view) {
  cluster = view;
  const leader = leaderReport();
  if (leader) learn(leader.membership_at);
  refreshDialog();
}

const leaderReport = () => cluster?.nodes.find((node) => node.id === cluster?.leader)?.report;

/**
 * Missing unless the action works now.
 * @param {string} name
 * @param {NodeId | null} id Null for an action on the whole group.
 */
export const offerOf = (name, id) => cluster?.actions.find(({ action, node }) => action === name && node === id);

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
  if (!needsToken(failure)) return tellError(messageOf(failure));

  tellError("Nothing was done. Enter a token, and repeat the action.");
  const url = new URL(ROOT || ".", location.href).href.replace(/\/$/, "");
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
/** @type {Effect} */
const IMPOSSIBLE = { allowed: false, tolerance: 0, text: "this does not work at present" };
/** @type {(name: string, id: NodeId | null) => () => Effect} */
const effect = (name, id) => () => offerOf(name, id)?.warning ?? IMPOSSIBLE;

/** The id after the greatest one in use. Empty if there is none, and on a host, whose new members exist already. */
function nextId() {
  const ids = (cluster?.nodes ?? []).map((node) => BigInt(node.id));
  const greatest = ids.reduce((one, other) => (one > other ? one : other), 0n);
  return greatest < ID_MAX && !GROUP ? String(greatest + 1n) : "";
}

/**
 * @param {string} path
 * @param {object} body
 */
function request(path, body) {
  tellProgress("Waiting for the group…");
  return call(path, body);
}

/**
 * Changes the membership, unless it is no longer the one that the operator has seen. Returns the result in words, or nothing
 * after an abort from this page.
 * @param {object} body
 */
async function change(body) {
  const unchanged_since = seen && { index: BigInt(seen.index), term: BigInt(seen.term) };
  const earlierAbort = lastAbort;
  try {
    const changed = await request("members", { ...body, unchanged_since });
    learn(changed);
    return wordsOf(changed);
  } catch (failure) {
    if (lastAbort !== earlierAbort && (await lastAbort)) return null;
    throw failure;
  }
}

/** @type {(id: NodeId, priority: number) => Promise<string | null>} */
const setPriority = (id, priority) => change({ set_priority: [[BigInt(id), priority]] });

/**
 * Each action returns its result in words, or nothing if the operator has cancelled it.
 * @type {Record<string, (id: NodeId) => Promise<string | null | void>>}
 */
const actions = {
  async add() {
    const learner = { name: "learner", label: "Only as a learner, which does not vote", type: "checkbox", required: false };
    const fields = [newId("Node id"), text("address", "The address at which the other nodes reach it"), learner];
    const asked = await ask("Add a member", { fields });
    return asked && change({ [asked.learner.checked ? "add_learners" : "add"]: [newMember(asked)] });
  },
  snapshot: async () => wordsOf(await request("snapshot", {})),
  async restore() {
    const fields = [{ name: "file", label: "The backup file", type: "file" }];
    const file = (await ask("Restore a backup", { fields, confirm: "Continue" }))?.file.files?.[0];
    if (!file || !(await confirmRestore(file))) return;
    return wordsOf(await request("restore", file));
  },
  async backup() {
    tellProgress("Downloading the backup…");
    // A plain link could neither send a token nor show an error.
    const response = await send("backup");
    const encoded = /filename\*=UTF-8''([^;]+)/.exec(response.headers.get("Content-Disposition") ?? "")?.[1];
    const link = make("a", { download: decodeURIComponent(encoded ?? "raft.backup"), href: URL.createObjectURL(await response.blob()) });
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
    return `the backup is in the file \`${link.download}\``;
  },
  token: () => askForToken("Use a different token"),
  async found() {
    const result = offerOf("found", null)?.result;
    if (!(await ask("Bootstrap a new group with this node as its only member?", { confirm: "Bootstrap", danger: effect("found", null) }))) return;
    await request("found", {});
    return result;
  },
  async abort() {
    if (!(await ask("Abort the membership change?"))) return;
    const aborted = request("members", { abort: true });
    lastAbort = aborted.then(Boolean, () => false);
    return wordsOf(await aborted);
  },
  async member(id) {
    /** @param {Choice} choice */
    const isOffered = ([name]) => offerOf(name, id);
    const choice = await choose(`Node ${id}`, () => ({ choices: CHOICES.filter(isOffered), dangerous: DANGEROUS_CHOICES.filter(isOffered) }));
    // The menu may have been open for long, and has followed the group.
    seen = newest;
    return actions[choice]?.(id);
  },
  lead: async (id) => wordsOf(await request("transfer", { to: BigInt(id) })),
  async drain(id) {
    const done = await setPriority(id, 0);
    if (!done) return;
    if ((await poll("cluster")).leader === id) await request("transfer", {});
    await tellDrained(done, id);
  },
  resume: (id) => setPriority(id, PRIORITY_DEFAULT),
  promote: (id) => change({ promote: [BigInt(id)] }),
  async prioritize(id) {
    const value = String(leaderReport()?.members.find((member) => member.id === id)?.priority ?? "");
    const fields = [{ name: "priority", label: "From 0, the lowest, to 255", type: "number", min: "0", max: "255", value }];
    const asked = await ask(`The priority of node ${id}`, { fields });
    return asked && setPriority(id, Number(asked.priority.value));
  },
  async configure(id) {
    /** @type {{settings: Setting[]}} */
    const { settings } = await call(`settings?node=${id}`);
    const free = settings.filter((setting) => !setting.needs_restart);
    const name = await choose(`A setting of node ${id}, until it restarts`, () => ({
      choices: free.map(({ name, value }) => [name, `${name}: ${value ?? "off"}`]),
    }));
    const chosen = free.find((setting) => setting.name === name);
    const asked = chosen && (await ask(`Node ${id}`, { fields: [text("value", `${name}, or "off"`, String(chosen.value ?? "off"))] }));
    return asked && wordsOf(await request(`settings?node=${id}`, { [name]: parsed(asked.value.value) }));
  },
  compact: async (id) => wordsOf(await request(`snapshot?node=${id}`, {})),
  async move(id) {
    const fields = [text("address", "Its new address")];
    const asked = await ask(`Node ${id} has moved`, { fields, confirm: "Change the address", danger: effect("move", id) });
    return asked && change({ set_address: [{ id: BigInt(id), address: asked.address.value }] });
  },
  async demote(id) {
    const asked = await ask(`Demote node ${id} to a learner?`, { confirm: "Demote", danger: effect("demote", id) });
    return asked && change({ demote: [BigInt(id)] });
  },
  async replace(id) {
    const fields = [newId("The id of the new node"), text("address", "Its address")];
    const asked = await ask(`Replace node ${id}`, { fields, confirm: "Replace", danger: effect("replace", id) });
    return asked && change({ remove: [BigInt(id)], add: [newMember(asked)] });
  },
  async remove(id) {
    const asked = await ask(`Remove node ${id} from the group?`, { confirm: "Remove", danger: effect("remove", id) });
    return asked && change({ remove: [BigInt(id)] });
  },
};

/**
 * Shows what a backup is, and what it would replace. Fails if the group would reject it.
 * @param {File} file
 */
async function confirmRestore(file) {
  const beginning = file.slice(0, BEGINNING_BYTES);
  const preview = await call("preview-restore", beginning);
  await call("check-restore", beginning);

  const different = { name: "different", label: "Replace the data with that of a different group", type: "checkbox" };
  const danger = () => ({ allowed: true, tolerance: 0, text: preview.message });
  return ask(`Restore ${file.name}?`, { fields: preview.is_of_different_group ? [different] : [], confirm: "Restore", danger });
}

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
