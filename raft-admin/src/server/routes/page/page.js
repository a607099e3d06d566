// The page of a cluster: asks the node that serves it, once in a second, and shows the answer.
const $ = (id) => document.getElementById(id);
const INTERVAL = 1000;
const POINTS = 120;

/** Makes an element. Text is never read as HTML. */
function make(tag, properties, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

// --- The API -------------------------------------------------------------------------------------------

let token = sessionStorage.getItem("raft-token") ?? "";

/** A body is sent as JSON, and a file as it is. */
async function call(path, body, signal) {
  return (await send(path, body, signal)).json();
}

/** Returns the answer, or fails with the message of the node. */
async function send(path, body, signal) {
  const headers = token ? { Authorization: `Bearer ${token}` } : {};
  const isFile = body instanceof File;
  if (body && !isFile) headers["Content-Type"] = "application/json";
  const request = { headers, signal, method: body ? "POST" : "GET", body: isFile ? body : body && JSON.stringify(body) };
  const response = await fetch(path, request);
  if (response.ok) return response;
  const problem = await response.json().catch(() => ({}));
  const failure = new Error(problem.message ?? `the node answers ${response.status}`);
  failure.status = response.status;
  failure.code = problem.code;
  throw failure;
}

/** With these codes nothing was done, and a later attempt may succeed. */
const RETRYABLE = ["not_leader", "unavailable"];
const TIMEOUT = 5000;

/** Like `call`. Repeats the request while the leadership moves, for some seconds. */
async function callWithRetries(path, body) {
  const end = performance.now() + TIMEOUT;
  for (;;) {
    try {
      return await call(path, body);
    } catch (failure) {
      if (!RETRYABLE.includes(failure.code) || performance.now() > end) throw failure;
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
  }
}

// --- The view ------------------------------------------------------------------------------------------

let view = null;
const history = [];

function show(cluster) {
  view = cluster;
  const { health, nodes } = cluster;
  const reports = nodes.map((node) => node.report).filter(Boolean);
  const name = reports[0]?.cluster;
  document.title = `${health.state} · ${name ?? "Raft"}`;
  $("cluster").textContent = name ? `Cluster ${name.slice(0, 8)}` : "Raft cluster";
  $("health").textContent = health.summary;
  $("health").className = health.state;
  $("troubles").replaceChildren(...health.troubles.map((trouble) => make("li", { textContent: trouble })));
  const leader = reports.filter((report) => report.role === "leader").sort((a, b) => b.recovery_epoch - a.recovery_epoch || b.term - a.term)[0];
  if (leader) learn(leader.membership_at);
  remember(reports);
  showProgress(leader ?? reports[0]);
  showRate(Math.max(0, ...reports.map((report) => report.committed)));
  showMembers(nodes, leader);
  // A group of one node does not begin by itself. Nodes that wait to be added know no members.
  const members = reports.map((report) => report.members.length).filter(Boolean);
  $("found").hidden = Boolean(leader) || members.length !== 1 || members[0] !== 1;
  const change = (leader ?? reports[0])?.changing_to;
  $("change").hidden = !change;
  $("goal").textContent = change ? `The membership is changing to ${change}.` : "";
  showEvents(nodes);
}

function showRate(committed) {
  history.push({ at: performance.now(), committed });
  if (history.length > POINTS) history.shift();
  const rates = history.slice(1).map((point, index) => {
    const before = history[index];
    return Math.max(0, ((point.committed - before.committed) * 1000) / (point.at - before.at));
  });
  const most = Math.max(1, ...rates);
  const x = (index) => ((POINTS - rates.length + index) * 600) / POINTS;
  $("line").setAttribute("points", rates.map((rate, i) => `${x(i)},${78 - (rate * 74) / most}`).join(" "));
  $("rate").textContent = rates.length ? Math.round(rates.at(-1)).toLocaleString() : "";
}

// --- How long things take --------------------------------------------------------------------------------

/** The latencies of each node at the last answers. Their difference is what was measured since. */
const measured = new Map();
const RECENT = 30;

function remember(reports) {
  for (const { id, latencies } of reports) {
    const past = measured.get(id) ?? [];
    // A node that has started again counts from zero.
    const isNew = past.length > 0 && total(past.at(-1).log_sync) > total(latencies.log_sync);
    measured.set(id, [...(isNew ? [] : past), latencies].slice(-RECENT));
  }
}

const total = (histogram) => histogram.counts.reduce((sum, count) => sum + count, 0);

/** The time that 99 of 100 recent durations did not exceed, in words. The buckets double from 64 microseconds on. */
function usual(node, pick) {
  const [first, last] = [measured.get(node)?.[0], measured.get(node)?.at(-1)].map((one) => one && pick(one));
  if (!last) return null;
  const counts = last.counts.map((count, index) => count - (first?.counts[index] ?? 0));
  const all = counts.reduce((sum, count) => sum + count, 0);
  let seen = 0;
  const bucket = counts.findIndex((count) => (seen += count) >= all * 0.99);
  if (!all) return null;
  if (bucket === counts.length - 1) return "more than half a minute";
  const ms = (64 * 2 ** bucket) / 1000;
  return ms < 1 ? "1 ms" : ms < 1000 ? `${Math.round(ms)} ms` : `${Math.round(ms / 1000)} s`;
}

function showProgress(report) {
  if (!report) return;
  const parts = [`Term ${report.term}`, `entry ${report.committed.toLocaleString()} is committed`];
  const commit = usual(report.id, (latencies) => latencies.commit);
  if (commit) parts.push(`commit latency p99 ${commit}`);
  $("progress").textContent = parts.join(" · ");
}

// --- Members -------------------------------------------------------------------------------------------

const COLUMNS = ["Node", "Role", "Address", "Heard", "Behind", "Applied", "Disk", ""];
const rows = new Map();

/** Rows are kept from one answer to the next, so that a click never hits a replaced button. */
function row(id) {
  if (!rows.has(id)) {
    const cells = COLUMNS.map((head) => make("td"));
    cells.forEach((cell, index) => (cell.dataset.head = COLUMNS[index]));
    const button = make("button", { type: "button", textContent: "Change…", onclick: () => act("member", id) });
    button.dataset.member = id;
    cells.at(-1).append(button);
    rows.set(id, { cells, root: make("tr", {}, ...cells) });
  }
  return rows.get(id);
}

function showMembers(nodes, leader) {
  const kept = nodes.map((node) => {
    const { cells, root } = row(node.id);
    const texts = describe(node, leader);
    cells[0].textContent = node.id;
    const role = make("span", { className: `role ${texts.role}`, textContent: texts.role });
    cells[1].replaceChildren(role);
    cells[2].textContent = node.address;
    cells[3].textContent = texts.heard;
    cells[3].className = texts.isSilent ? "silent" : "";
    cells[4].textContent = texts.behind;
    cells[5].textContent = texts.applied;
    cells[6].textContent = texts.disk;
    cells[6].className = node.report?.disk_is_full ? "silent" : "";
    return root;
  });
  $("members").replaceChildren(...kept);
}

function describe({ id, report, error }, leader) {
  const member = leader?.members.find((member) => member.id === id);
  const progress = member?.progress;
  const isLeader = leader?.id === id;
  const role = isLeader ? "leader" : leader && !member ? "not a member" : member?.voter === false ? "learner" : progress?.vote_counts === false ? "no vote yet" : "voter";
  const silence = isLeader ? 0 : (progress?.last_contact ?? 0);
  const isSilent = silence >= 3000 || (!report && silence > 0) || (!report && !leader);
  const lag = leader && progress ? Math.max(0, leader.last - progress.matched) : null;
  return {
    role,
    isSilent,
    heard: isSilent ? (silence ? `silent for ${span(silence)}` : (error ?? "does not answer")) : roundTrip(leader, id),
    behind: lag === null ? "" : lag === 0 ? "–" : `${lag.toLocaleString()} entries`,
    applied: report ? report.applied.toLocaleString() : "",
    disk: disk(report),
  };
}

function roundTrip(leader, id) {
  const time = leader && usual(leader.id, (latencies) => latencies.round_trips[id]);
  return time ? `now, within ${time}` : "now";
}

function disk(report) {
  if (!report) return "";
  if (report.disk_waits >= 500) return `no write for ${span(report.disk_waits)}`;
  const free = report.disk_free == null ? "" : `${Math.round(report.disk_free / 2 ** 30).toLocaleString()} GiB free`;
  const sync = usual(report.id, (latencies) => latencies.log_sync);
  return [report.disk_is_full ? "nearly full" : free, sync && `fsync p99 ${sync}`].filter(Boolean).join(", ");
}

const span = (ms) => (ms < 120_000 ? `${Math.round(ms / 1000)} s` : `${Math.round(ms / 60_000)} min`);

// --- Events --------------------------------------------------------------------------------------------

const KINDS = {
  leader: /^leader/,
  member: /^(member|removed|rebuil)/,
  fault: /(full|lost|loss|superseded|failed|unreadable|unreachable|obstructed|stopped|leaderless|not_sent|invalid)/,
};

/** Several nodes report the same election or change. They share a line. */
function merged(nodes) {
  const events = nodes.flatMap((node) => node.events).sort((a, b) => b.at - a.at);
  const lines = [];
  for (const event of events) {
    const same = lines.find((line) => line.text === event.text && line.kind === event.kind && line.at - event.at < 5000);
    if (same) same.nodes.add(event.node);
    else lines.push({ ...event, nodes: new Set([event.node]) });
  }
  return lines;
}

function showEvents(nodes) {
  const wanted = KINDS[document.querySelector("#filter input:checked").value];
  const lines = merged(nodes).filter((line) => !wanted || wanted.test(line.kind));
  const items = lines.slice(0, 200).map((line) => {
    const at = new Date(line.at);
    const from = [...line.nodes].sort((a, b) => a - b).join(", ");
    return make(
      "li",
      { className: KINDS.fault.test(line.kind) ? "fault" : "" },
      make("time", { dateTime: at.toISOString(), title: at.toLocaleString(), textContent: at.toLocaleTimeString([], { hour12: false }) }),
      make("span", { className: "node", textContent: `node ${from}` }),
      make("span", { className: "text", textContent: line.text }),
    );
  });
  $("events").replaceChildren(...items);
}

// --- Actions -------------------------------------------------------------------------------------------

const number = (name, label, value = "") => ({ name, label, type: "number", min: 1, value });
const text = (name, label, value = "") => ({ name, label, type: "text", value });
const check = (name, label) => ({ name, label, type: "checkbox", required: false });
const password = () => ({ ...text("token", "Token"), type: "password" });

/** Asks for the fields. Returns their values, or null if the person cancels. */
function ask(question, fields = [], confirm = "Confirm") {
  $("question").textContent = question;
  $("do").textContent = confirm;
  $("do").hidden = false;
  const inputs = fields.map(({ label, ...field }) => make("label", { textContent: label }, make("input", { required: true, ...field })));
  $("fields").replaceChildren(...inputs);
  return answered().then((answer) => (answer === "do" ? values() : null));
}

function values() {
  const inputs = [...$("fields").querySelectorAll("input")];
  return Object.fromEntries(inputs.map((input) => [input.name, input.type === "checkbox" ? input.checked : input.value]));
}

/** Offers several actions. Returns the chosen one, or an empty string. */
function choose(question, choices) {
  $("question").textContent = question;
  $("do").hidden = true;
  const buttons = choices.map(([value, textContent]) => make("button", { value, textContent }));
  $("fields").replaceChildren(...buttons);
  return answered();
}

function answered() {
  const dialog = $("dialog");
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue), { once: true }));
}

function tell(message, hasFailed) {
  $("result").textContent = message;
  $("result").className = hasFailed ? "failed" : "";
  $("result").hidden = false;
}

/** Carries a request out, and tells its end. */
async function request(path, body, done) {
  tell("Waiting for the group…");
  try {
    const answer = await callWithRetries(path, body);
    tell(typeof done === "function" ? done(answer) : done);
    return answer;
  } catch (failure) {
    tell(failure.message, true);
  }
}

/** The newest known entry with a membership, and the one that the person sees while choosing what to do. */
let newest = null;
let seen = null;

function learn(entry) {
  if (!newest || entry.term > newest.term || (entry.term === newest.term && entry.index > newest.index)) newest = entry;
}

/** Changes the membership, unless it is no longer the one that the person has seen. */
async function change(body, done) {
  const changed = await request("members", { ...body, unchanged_since: seen }, done);
  if (changed) learn(changed);
  return changed;
}

const actions = {
  async add() {
    const next = 1 + Math.max(0, ...view.nodes.map((node) => node.id));
    const fields = [number("id", "Node id", next), text("address", "The address at which the other nodes reach it"), check("learner", "Only as a learner, which does not vote")];
    const asked = await ask("Add a member", fields);
    if (!asked) return;
    const member = { id: Number(asked.id), address: asked.address };
    await change(asked.learner ? { add_learners: [member] } : { add: [member] }, `Node ${asked.id} is a member.`);
  },
  async snapshot() {
    await request("snapshot", {}, (taken) => `The snapshot ends with entry ${taken.last}.`);
  },
  async restore() {
    const asked = await ask("Restore a backup? Everything that was written since is lost.", [{ name: "file", label: "The file", type: "file" }], "Restore");
    const [file] = $("fields").querySelector("input").files;
    if (asked) await request("restore", file, "The backup is the state of the group.");
  },
  async backup() {
    tell("Downloading the backup…");
    try {
      const link = make("a", { download: "raft.backup", href: URL.createObjectURL(await (await send("backup")).blob()) });
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
      tell("The backup is in the file raft.backup.");
    } catch (failure) {
      tell(failure.message, true);
    }
  },
  async token() {
    await askForToken("Use a different token");
  },
  async found() {
    if (await ask("Bootstrap a new group with this node as its only member?")) await request("found", {}, "The group is bootstrapped.");
  },
  async abort() {
    if (await ask("Abort the change of the membership?")) await request("members", { abort: true }, "The change was aborted.");
  },
  async member(id) {
    const choice = await choose(`Node ${id}`, [
      ["lead", "Transfer the leadership to it"],
      ["promote", "Promote it to a voter"],
      ["demote", "Demote it to a learner"],
      ["move", "Change its address…"],
      ["drain", "Drain it for maintenance"],
      ["prioritize", "Set its priority as leader…"],
      ["configure", "Change its settings…"],
      ["compact", "Take a snapshot, so that its log gets shorter"],
      ["replace", "Replace it with a new node…"],
      ["remove", "Remove it"],
    ]);
    await changes[choice]?.(id);
  },
};

const changes = {
  lead: (id) => request("transfer", { to: id }, (done) => `Node ${done.leader} leads.`),
  promote: (id) => change({ promote: [id] }, `Node ${id} votes.`),
  async demote(id) {
    if (await ask(`Demote node ${id} to a learner?`)) await change({ demote: [id] }, `Node ${id} is a learner.`);
  },
  async move(id) {
    const asked = await ask(`Node ${id} has moved`, [text("address", "Its new address")]);
    if (asked) await change({ set_address: [{ id, address: asked.address }] }, `Node ${id} is reached at ${asked.address}.`);
  },
  async drain(id) {
    const isDone = await change({ set_priority: [[id, 0]] }, `Node ${id} leads only if no other node can.`);
    const leads = view.nodes.some(({ report }) => report?.id === id && report.role === "leader");
    if (!isDone || (leads && !(await request("transfer", {}, (done) => `Node ${done.leader} leads.`)))) return;
    const { safe, text } = await stopVerdict(id);
    tell(`Node ${id} is drained. ${text}`, !safe);
  },
  async prioritize(id) {
    const asked = await ask(`The priority of node ${id}`, [{ ...number("priority", "From 0, the lowest, to 255", 100), min: 0, max: 255 }]);
    if (asked) await change({ set_priority: [[id, Number(asked.priority)]] }, `Node ${id} has priority ${asked.priority}.`);
  },
  async configure(id) {
    const { settings } = (await request(`settings?node=${id}`, undefined, `These are the settings of node ${id}.`)) ?? {};
    if (!settings) return;
    const free = settings.filter((setting) => !setting.needs_restart);
    const name = await choose(
      `A setting of node ${id}, until it restarts`,
      free.map(({ name, value }) => [name, `${name}: ${value ?? "off"}`]),
    );
    const chosen = free.find((setting) => setting.name === name);
    const asked = chosen && (await ask(`Node ${id}`, [text("value", `${name}, or "off"`, chosen.value ?? "off")]));
    if (!asked) return;
    const value = asked.value === "off" ? null : parsed(asked.value);
    await request(`settings?node=${id}`, { [name]: value }, (done) => `Node ${id}: ${done.changed.join(", ") || "nothing has changed"}.`);
  },
  compact: (id) => request(`snapshot?node=${id}`, {}, (taken) => `The snapshot of node ${id} ends with entry ${taken.last}.`),
  async replace(id) {
    const next = 1 + Math.max(...view.nodes.map((node) => node.id));
    const asked = await ask(`Replace node ${id}`, [number("id", "The id of the new node", next), text("address", "Its address")]);
    if (!asked) return;
    const add = [{ id: Number(asked.id), address: asked.address }];
    await change({ remove: [id], add }, `Node ${asked.id} has replaced node ${id}.`);
  },
  async remove(id) {
    if (await ask(`Remove node ${id} from the group?`, [], "Remove")) await change({ remove: [id] }, `Node ${id} is removed.`);
  },
};

/**
 * Whether a node is safe to stop. Asks for some time, because a new leader first has to hear its followers.
 * @param {number} id
 * @returns {Promise<{safe: boolean, text: string}>}
 */
async function stopVerdict(id) {
  const end = performance.now() + TIMEOUT;
  for (;;) {
    const { safe, reason } = await call(`can-stop?node=${id}`).catch((failure) => ({ safe: false, reason: failure.message }));
    if (safe) return { safe, text: `Node ${id} can be stopped: ${reason}.` };
    if (performance.now() > end) return { safe, text: `Do not stop node ${id}: ${reason}.` };
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
}

/** Numbers, `true` and `false`. Everything else is text, as in the configuration file. */
function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

function act(name, ...values) {
  seen = newest;
  return actions[name](...values);
}

for (const button of document.querySelectorAll("button[data-action]")) {
  button.addEventListener("click", () => act(button.dataset.action));
}
$("cancel").addEventListener("click", () => $("dialog").close());
$("filter").addEventListener("change", () => view && showEvents(view.nodes));
$("result").addEventListener("click", () => ($("result").hidden = true));

// --- The loop ------------------------------------------------------------------------------------------

async function askForToken(question) {
  const asked = await ask(question, [password()], "Continue");
  token = asked?.token ?? token;
  sessionStorage.setItem("raft-token", token);
}

/** A link stores a large backup piece by piece, and cannot send a token. */
$("backup").addEventListener("click", (event) => {
  if (!token) return;
  event.preventDefault();
  act("backup");
});

async function look() {
  try {
    // A frozen node keeps its connections, and the page would go on showing its last answer.
    show(await call("cluster", undefined, AbortSignal.timeout(TIMEOUT)));
    $("token").hidden = token === "";
  } catch (failure) {
    if (failure.status === 401) {
      await askForToken(`This node asks for a token, or for a certificate: ${failure.message}`);
    } else {
      $("health").textContent = `This node does not answer: ${failure.message}`;
      $("health").className = "unavailable";
    }
  }
  setTimeout(look, INTERVAL);
}
look();
