/** A drill's result as one page, without scripts or other files, so that it can be attached to a ticket. */
import { escaped } from "../../report/svg.ts";
import { Charts } from "./charts.ts";
import {
  CLIENT_COLUMNS,
  causeText,
  clientHeadlines,
  clientRows,
  type DrillResult,
  durationText,
  FAILURE_COLUMNS,
  failureRows,
  type Headline,
  hasExpectations,
  headlines,
  REGION_COLUMNS,
  RULE_COLUMNS,
  regionRows,
  ruleRows,
  verdictWarningsOf,
  warningsOf,
} from "./result.ts";

const STYLE = `
:root { color-scheme: light dark; --text: light-dark(#1b2330, #e6eaf0); --muted: light-dark(#596577, #9aa6b8);
  --card: light-dark(#fff, #1a202b); --line: light-dark(#e4e8ee, #2e3746); --good: #4cb782; --bad: #e5484d;
  --cut: #f0c05a }
body { font: 14px/1.5 system-ui, sans-serif; color: var(--text); background: light-dark(#f5f6f9, #10141b); margin: 0 }
main { max-width: 1000px; margin: auto; padding: 24px }
h1 { font-size: 24px; margin: 0; overflow-wrap: anywhere }
h1 span { font-size: 13px; color: #fff; padding: 4px 12px; border-radius: 20px; margin-left: 8px; vertical-align: 4px }
.passed { background: #187a4a } .failed { background: #c22a30 } .unchecked { background: #596577 }
h2 { font-size: 15px; margin: 0 0 6px } svg + h2 { margin-top: 10px }
p, dt, th, small, .note { color: var(--muted); font-size: 13px; font-weight: 400 } .note { margin-top: 4px } p { margin: 4px 0 16px }
small { margin-left: 14px; white-space: nowrap }
dl { display: grid; grid-template-columns: repeat(auto-fit, minmax(180px, 1fr)); gap: 12px; margin: 0 }
dl + dl { margin-top: 12px } dd { font-size: 22px; font-weight: 600; margin: 0; overflow-wrap: anywhere }
section, dl div { background: var(--card); border: 1px solid var(--line); border-radius: 10px; padding: 12px 18px }
section { margin-top: 12px; overflow-x: auto } .warning { margin: 0 0 12px; border-left: 4px solid var(--cut) }
table { border-collapse: collapse; width: 100%; font-variant-numeric: tabular-nums }
th, td { text-align: left; padding: 5px 16px 5px 0; vertical-align: top } td { border-top: 1px solid var(--line) }
svg { display: block; min-width: 640px } text { font-size: 12px; fill: var(--muted) }
.good { fill: var(--good) } .bad { fill: var(--bad) } .idle { fill: var(--line) } .grid { stroke: var(--line) }
.fault { stroke: var(--text); stroke-dasharray: 3 3 } .pin { fill: var(--text) }
.cut { fill: var(--cut) } .number { fill: var(--card); font-size: 11px; pointer-events: none }`;

export function htmlReport(result: DrillResult): string {
  const name = escaped(result.drill);
  const outcome = result.passed ? "passed" : "failed";
  const [style, verdict] =
    result.passed && !hasExpectations(result) ? ["unchecked", "nothing checked"] : [outcome, outcome];
  const { clients } = result;
  const figures = [headlines(result), ...clients.map(clientHeadlines)].map(
    (some) => `<dl>${some.map(card).join("")}</dl>`,
  );
  const warnings = [...verdictWarningsOf(result), ...warningsOf(result)].map(
    (text) => `<section class="warning">Warning: ${escaped(text)}</section>\n`,
  );
  const expectations = result.steps
    .filter(({ kind }) => kind === "expect")
    .map(({ isMet, text }) => [isMet ? "✓ met" : "✗ not met", text]);
  const faults = result.faults.map(({ startMs, command, recoveryMs }, index) => [
    String(index + 1),
    durationText(startMs),
    command,
    durationText(recoveryMs),
    ...clients.map((client) => durationText(client.faults[index]?.recoveryMs)),
  ]);
  const lost = result.lost.map(({ image, node, acknowledgedMs, error }) => [
    image,
    node,
    acknowledgedMs < 0 ? "before the drill" : durationText(acknowledgedMs),
    error,
  ]);
  const failures = result.requests.flatMap(({ startMs, kind, node, cause, error, isNodeDown }) =>
    error === undefined || isNodeDown === true ? [] : [[durationText(startMs), kind, node, causeText(cause), error]],
  );
  const clientFailures = clients.flatMap(({ from, requests }) =>
    requests
      .toSorted((left, right) => left.startMs - right.startMs)
      .flatMap(({ startMs, kind, node, cause, error }) =>
        error === undefined
          ? []
          : [[durationText(startMs), `${kind} from ${from}`, node === "" ? "none" : node, causeText(cause), error]],
      ),
  );
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>${name}: ${verdict}</title><style>${STYLE}</style></head>
<body><main>
<h1>${name} <span class="${style}">${verdict}</span></h1>
<p>Meridian drill · ${new Date(result.startedAt).toUTCString()} · ${escaped(result.nodes.map((node) => node.name).join(", "))}</p>
${warnings.join("")}${figures.join("")}
${table("Rules of the policy <small>an image can fall under several</small>", RULE_COLUMNS, ruleRows(result))}
${clientTimeline(result)}
${timeline(result)}
${table("Faults", ["Mark", "At", "Step", "Time to recover", ...clients.map(({ from }) => `For clients in ${from}`)], faults)}
${table("Expectations", ["Result", "Measured"], expectations)}
${table("Failures by cause", FAILURE_COLUMNS, failureRows(result))}
${table("Clients", CLIENT_COLUMNS, clientRows(result))}
${table("Regions", REGION_COLUMNS, regionRows(result))}
${table("Images lost", ["Image", "Pushed to", "Acknowledged", "Error of the pull"], lost)}
${table("Failed requests of clients", ["At", "Request", "Last answer by", "Cause", "Error"], clientFailures)}
${table("Failed requests", ["At", "Request", "Node", "Cause", "Error"], failures)}
${result.policy === undefined ? "" : `<section><h2>Policy</h2><pre>${escaped(result.policy)}</pre></section>`}
</main></body></html>
`;
}

function card([label, value, notes]: Headline): string {
  const lines = notes.map((note) => `<dd class="note">${escaped(note)}</dd>`);
  return `<div><dt>${escaped(label)}</dt><dd>${value}</dd>${lines.join("")}</div>`;
}

function clientTimeline(result: DrillResult): string {
  if (result.clients.length === 0) return "";
  const charts = new Charts(result);
  const regions = result.regions.map(({ region }) => legend(charts.colourOf(region), `served by ${region}`)).join("");
  const outcomes = [
    legend("var(--good)", "succeeded"),
    legend("var(--bad)", "failed"),
    legend("var(--cut)", "no path to a holder"),
    legend("var(--line)", "no request"),
  ];
  const latencies = result.clients.map(
    (client) =>
      `<h2>Latency from ${escaped(client.from)}${regions}<small>● push</small><small>○ pull</small></h2>${charts.clientLatency(client)}`,
  );
  return `<section>
<h2>What clients saw through their address${outcomes.join("")}</h2>${charts.clientSuccessRate()}
${latencies.join("\n")}
</section>`;
}

function timeline(result: DrillResult): string {
  const charts = new Charts(result);
  const regions = result.regions.map(({ region }) => legend(charts.colourOf(region), region)).join("");
  const outcomes = [
    legend("var(--good)", "succeeded"),
    legend("var(--bad)", "failed"),
    legend("var(--cut)", "node went down, or no path to a holder"),
    legend("var(--line)", "down, or no request"),
  ];
  return `<section>
<h2>Success rate at the nodes${outcomes.join("")}</h2>${charts.successRate()}
<h2>Latency${regions}<small>● push</small><small>○ pull</small></h2>${charts.latency()}
<h2>Replication lag${regions}</h2>${charts.lag()}
</section>`;
}

function legend(colour: string, label: string): string {
  return ` <small><span style="color: ${colour}" aria-hidden="true">■</span> ${escaped(label)}</small>`;
}

function table(title: string, columns: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return "";
  return `<section><h2>${title}</h2><table>${row("th", columns)}${rows.map((cells) => row("td", cells)).join("")}</table></section>`;
}

function row(tag: "th" | "td", cells: readonly string[]): string {
  return `<tr>${cells.map((cell) => `<${tag}>${escaped(cell)}</${tag}>`).join("")}</tr>\n`;
}
