const circle = (x: number, y: number, r: number) =>
  `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;

function box(x: number, y: number, width: number, height: number): string {
  const corner = (dx: number, dy: number) => `a1.4 1.4 0 0 1 ${dx * 1.4} ${dy * 1.4}`;
  const top = `M${x + 1.4} ${y}h${width - 2.8}${corner(1, 1)}v${height - 2.8}${corner(-1, 1)}`;
  return `${top}H${x + 1.4}${corner(-1, -1)}V${y + 1.4}${corner(1, -1)}`;
}

const PATHS = {
  alert: "M8 2.3 14.2 13.2H1.8zM8 6.6v3M8 11.3v.1",
  arrow: "M2.5 8h11M9.8 4.3 13.5 8l-3.7 3.7",
  bars: "M3.5 13V9M8 13V3M12.5 13V6.5",
  bolt: "M9 1.8 3.3 9h4.2L7 14.2 12.7 7H8.5z",
  book: "M8 4.2C6.6 3 4.4 2.8 2.2 3.2v9.2c2.2-.4 4.4-.2 5.8 1 1.4-1.2 3.6-1.4 5.8-1V3.2C11.6 2.8 9.4 3 8 4.2zM8 4.2v9",
  case: `${box(2, 4.7, 12, 8.6)}M5.7 4.7V2.7h4.6v2M2 8.7h12`,
  chat: "M3.7 2.7h8.6c.8 0 1.4.6 1.4 1.4v5.5c0 .8-.6 1.4-1.4 1.4H7.5L4.7 13.5V11h-1c-.8 0-1.4-.6-1.4-1.4V4.1c0-.8.6-1.4 1.4-1.4z",
  check: "m3.2 8.5 3 3 6.6-7",
  clip: "m13 7.5-5 5a3.2 3.2 0 0 1-4.5-4.5l5-5a2.1 2.1 0 0 1 3 3l-5 5a1 1 0 0 1-1.5-1.5L9.5 5",
  close: "m4 4 8 8M12 4l-8 8",
  copy: `${box(5.7, 5.7, 7.6, 7.6)}M3.2 10.2c-.4-.2-.5-.6-.5-1V4c0-.8.5-1.3 1.3-1.3h5.2c.4 0 .8.1 1 .5`,
  down: "m4.5 6.5 3.5 3.5 3.5-3.5",
  end: "M1.7 8.2c3.5-3.2 9.1-3.2 12.6 0l-1.5 2.1-2.5-.9V7.9a8 8 0 0 0-4.6 0v1.5l-2.5.9z",
  exit: "M6.5 2.5h-3v11h3M6.8 8h7M11 5.2 13.8 8 11 10.8",
  forward: "M10 3l3.5 3.5L10 10M13.3 6.5H7A4.5 4.5 0 0 0 2.5 11v2",
  globe: `${circle(8, 8, 6)}M8 2a2.6 6 0 0 0 0 12 2.6 6 0 0 0 0-12M2 8h12`,
  inbox:
    "M2 9 3.8 3h8.4L14 9v3a1.2 1.2 0 0 1-1.2 1.2H3.2A1.2 1.2 0 0 1 2 12zM2 9h3.5l.8 1.5h3.4l.8-1.5H14",
  keys: [4, 8, 12].flatMap((x) => [4, 8, 12].map((y) => circle(x, y, 0.3))).join(""),
  lock: `${box(3, 7, 10, 6.7)}M5.3 7V5a2.7 2.7 0 0 1 5.4 0v2`,
  log: `${box(3, 2, 10, 12)}M5.7 5.5h4.6M5.7 8h4.6M5.7 10.5h2.5`,
  mail: `${box(2, 3.3, 12, 9.4)}M2.4 4.2 8 8.6l5.6-4.4`,
  mic: "M5.9 3.9a2.1 2.1 0 0 1 4.2 0v3.5a2.1 2.1 0 0 1-4.2 0zM3.5 7.7a4.5 4.5 0 0 0 9 0M8 12.3v2",
  nodes: `${circle(8, 3.6, 1.8)}${circle(3.4, 12, 1.8)}${circle(12.6, 12, 1.8)}M7.1 5.3 4.3 10.3M8.9 5.3l2.8 5M5.3 12h5.4`,
  note: "m2.8 13.2.6-3L10.8 2.8l2.4 2.4-7.4 7.4zM9.3 4.3l2.4 2.4",
  out: "M5 11l6-6M6 4.8h5.2V10",
  path: `${circle(3.5, 12, 1.7)}${circle(12.5, 4, 1.7)}M5.3 12C10 12 6 4 10.7 4`,
  pause: "M5.7 3.5v9M10.3 3.5v9",
  phone:
    "M3.2 2.5h2.3l1.1 3-1.5 1.2a8.5 8.5 0 0 0 4.2 4.2l1.2-1.5 3 1.1v2.3a.9.9 0 0 1-1 .9C7 13.3 2.7 9 2.3 3.5a.9.9 0 0 1 .9-1z",
  play: "M5 3.2v9.6L12.8 8z",
  plus: "M8 3.5v9M3.5 8h9",
  pulse: "M1.5 8.5h3L6.3 3l3.2 10 1.8-4.5h3.2",
  record: `${circle(8, 8, 6)}${circle(8, 8, 1.8)}${circle(8, 8, 0.6)}`,
  right: "M6.5 4.5 10 8l-3.5 3.5",
  route: "M2 8h4l3.5-4H14M6 8l3.5 4H14M12.2 2.2 14 4l-1.8 1.8M12.2 10.2 14 12l-1.8 1.8",
  save: "M8 2.5v7.5M5 7.2l3 3 3-3M3 13.2h10",
  search: `${circle(7.2, 7.2, 4.4)}M10.5 10.5l3 3`,
  server: `${box(2, 2.5, 12, 4.5)}${box(2, 9, 12, 4.5)}M4.6 4.75h.1M4.6 11.25h.1`,
  shield: "M8 1.8 13.2 3.7v4c0 3.2-2.2 5.4-5.2 6.5-3-1.1-5.2-3.3-5.2-6.5v-4zM5.8 8l1.6 1.5 2.9-3",
  sliders: `M2.5 5h6M12 5h1.5M2.5 11H4M7.5 11h6${circle(10.2, 5, 1.7)}${circle(5.8, 11, 1.7)}`,
  trunk: "M2.5 5.2h11L11 2.7M13.5 10.8h-11L5 13.3",
  undo: "M2.7 3v3.3H6M3 6.2A5.3 5.3 0 1 1 2.9 9.5",
  user: `${circle(8, 5.3, 2.7)}M2.9 13.7c.5-2.4 2.5-3.5 5.1-3.5s4.6 1.1 5.1 3.5`,
};

export type IconName = keyof typeof PATHS;

export const Icon = ({ name }: { name: IconName }) => (
  <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
    <path d={PATHS[name]} />
  </svg>
);

export const Logo = () => (
  <svg class="logo" viewBox="0 0 22 22" aria-hidden="true">
    <path d="M5.5 9.5v3M9.2 6v10M12.8 8v6M16.5 10v2" />
  </svg>
);
