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
  bolt: "M9 1.8 3.3 9h4.2L7 14.2 12.7 7H8.5z",
  check: "m3.2 8.5 3 3 6.6-7",
  close: "m4 4 8 8M12 4l-8 8",
  copy: `${box(5.7, 5.7, 7.6, 7.6)}M3.2 10.2c-.4-.2-.5-.6-.5-1V4c0-.8.5-1.3 1.3-1.3h5.2c.4 0 .8.1 1 .5`,
  down: "m4.5 6.5 3.5 3.5 3.5-3.5",
  exit: "M6.5 2.5h-3v11h3M6.8 8h7M11 5.2 13.8 8 11 10.8",
  globe: `${circle(8, 8, 6)}M8 2a2.6 6 0 0 0 0 12 2.6 6 0 0 0 0-12M2 8h12`,
  lock: `${box(3, 7, 10, 6.7)}M5.3 7V5a2.7 2.7 0 0 1 5.4 0v2`,
  log: `${box(3, 2, 10, 12)}M5.7 5.5h4.6M5.7 8h4.6M5.7 10.5h2.5`,
  nodes: `${circle(8, 3.6, 1.8)}${circle(3.4, 12, 1.8)}${circle(12.6, 12, 1.8)}M7.1 5.3 4.3 10.3M8.9 5.3l2.8 5M5.3 12h5.4`,
  path: `${circle(3.5, 12, 1.7)}${circle(12.5, 4, 1.7)}M5.3 12C10 12 6 4 10.7 4`,
  phone:
    "M3.2 2.5h2.3l1.1 3-1.5 1.2a8.5 8.5 0 0 0 4.2 4.2l1.2-1.5 3 1.1v2.3a.9.9 0 0 1-1 .9C7 13.3 2.7 9 2.3 3.5a.9.9 0 0 1 .9-1z",
  pulse: "M1.5 8.5h3L6.3 3l3.2 10 1.8-4.5h3.2",
  right: "M6.5 4.5 10 8l-3.5 3.5",
  route: "M2 8h4l3.5-4H14M6 8l3.5 4H14M12.2 2.2 14 4l-1.8 1.8M12.2 10.2 14 12l-1.8 1.8",
  save: "M8 2.5v7.5M5 7.2l3 3 3-3M3 13.2h10",
  search: `${circle(7.2, 7.2, 4.4)}M10.5 10.5l3 3`,
  server: `${box(2, 2.5, 12, 4.5)}${box(2, 9, 12, 4.5)}M4.6 4.75h.1M4.6 11.25h.1`,
  shield: "M8 1.8 13.2 3.7v4c0 3.2-2.2 5.4-5.2 6.5-3-1.1-5.2-3.3-5.2-6.5v-4zM5.8 8l1.6 1.5 2.9-3",
  trunk: "M2.5 5.2h11L11 2.7M13.5 10.8h-11L5 13.3",
  undo: "M2.7 3v3.3H6M3 6.2A5.3 5.3 0 1 1 2.9 9.5",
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
