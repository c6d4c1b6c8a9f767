// Draws the steps as buttons, and their links as lines.
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Button, type Children, Icon, type IconName, Store, useStore } from "ui";
import { percent } from "../../../platform/format";
import { t } from "../language";
import { arrange, type Link, type Point, START, STEP_SIZE } from "./graph";

const ZOOM_MIN = 0.3;
const ZOOM_STEP = 0.1;
/** A wide diagram first shrinks to this, and then scrolls. */
const FIRST_ZOOM_MIN = 0.7;

/** The step at which the test chat waits. */
export const askingStep = new Store("");

export interface StepView {
  icon: IconName;
  title: string;
  summary: string;
  error?: string;
}

interface CanvasProps {
  views: Record<string, StepView>;
  links: Link[];
  selected?: string;
  onSelect: (name: string) => void;
  tools: Children;
}

/** Rounds the corners at the inner points. */
function pathOf(points: Point[]) {
  const curves = points.slice(1, -1).map(({ x, y }, index) => {
    const next = points[index + 2] ?? { x, y };
    return `Q${x} ${y} ${(x + next.x) / 2} ${(y + next.y) / 2}`;
  });
  const [first, last] = [points[0], points.at(-1)];
  return `M${first?.x} ${first?.y}${curves.join("")}L${last?.x} ${last?.y}`;
}

export function Canvas({ views, links, selected, onSelect, tools }: CanvasProps) {
  const names = Object.keys(views);
  const asking = useStore(askingStep);
  const arranged = useMemo(() => arrange(names, links), [JSON.stringify([names, links])]);
  const { width, height } = arranged;
  const area = useRef<HTMLDivElement>(null);
  const [chosenZoom, setZoom] = useState<number>();
  // Nothing is drawn until it is measured, or the browser would lay out all steps twice.
  const [room, setRoom] = useState(0);
  const zoom = chosenZoom ?? Math.min(1, Math.max(FIRST_ZOOM_MIN, room / width));
  useLayoutEffect(() => setRoom(area.current?.clientWidth || width), []);
  useLayoutEffect(() => {
    const shown = area.current?.querySelector(`[data-step="${CSS.escape(selected ?? START)}"]`);
    shown?.scrollIntoView({ block: "nearest", inline: selected ? "nearest" : "center" });
  }, [selected, room]);
  return (
    <div class="canvas">
      <div class="row wrap canvas-tools">
        {tools}
        <span class="row push">
          <Button
            kind="square"
            label={t("Zoom out")}
            onClick={() => setZoom(Math.max(ZOOM_MIN, zoom - ZOOM_STEP))}
          >
            −
          </Button>
          <span class="small num">{percent(zoom)}</span>
          <Button
            kind="square"
            icon="plus"
            label={t("Zoom in")}
            onClick={() => setZoom(Math.min(1, zoom + ZOOM_STEP))}
          />
        </span>
      </div>
      <div class="scroll" ref={area}>
        {room > 0 && (
          <div class="drawing" style={{ width: `${width}px`, height: `${height}px`, zoom }}>
            <svg width={width} height={height} aria-hidden="true">
              <marker id="arrow" refX="6" refY="4" markerWidth="8" markerHeight="8" orient="auto">
                <path d="M1 1l5 3-5 3" />
              </marker>
              {arranged.links.map(({ from, points }, index) => (
                <path
                  key={index}
                  class={from === selected ? "selected" : ""}
                  d={pathOf(points)}
                  marker-end="url(#arrow)"
                />
              ))}
            </svg>
            {arranged.links.map(
              ({ label, x, y }, index) =>
                label && (
                  <span
                    key={index}
                    class="tag"
                    aria-hidden="true"
                    style={{ left: `${x}px`, top: `${y}px` }}
                  >
                    {label}
                  </span>
                ),
            )}
            {arranged.steps.map(({ name, x, y, backLinks }) => {
              const { icon, title, summary, error } = views[name] as StepView;
              const box = {
                left: `${x}px`,
                top: `${y}px`,
                width: `${STEP_SIZE.width}px`,
                height: `${STEP_SIZE.height}px`,
              };
              return (
                <button
                  key={name}
                  type="button"
                  class={`step ${error ? "has-error" : ""}`}
                  style={box}
                  data-step={name}
                  aria-pressed={name === selected}
                  aria-current={name === asking ? "step" : undefined}
                  onClick={() => onSelect(name)}
                >
                  <span class="row">
                    <span class="tile">
                      <Icon name={error ? "alert" : icon} />
                    </span>
                    <b class="truncate">{title}</b>
                    <span class="small muted mono truncate push">{name}</span>
                  </span>
                  <bdi class="small clamp">{error ?? summary}</bdi>
                  {backLinks.length > 0 && (
                    <span class="tag">
                      <Icon name="undo" kind="small" />
                      <bdi class="truncate">
                        {backLinks
                          .map(({ label, to }) => (label ? `${label}: ${to}` : to))
                          .join(" · ")}
                      </bdi>
                    </span>
                  )}
                </button>
              );
            })}
          </div>
        )}
      </div>
    </div>
  );
}
