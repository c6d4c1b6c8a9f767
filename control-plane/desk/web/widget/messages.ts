// What desk, the frame and the website's script tell each other.

export interface Style {
  color: string;
  text_color: string;
  side?: "left" | "right" | null;
}

export interface PageReport {
  isOpen: boolean;
  page: string;
}

/** The script of 0.3.0 understands only the strings. */
export type FrameReport = "close" | "news" | { unread: number; isOngoing: boolean };

export interface Message {
  id: string;
  is_own: boolean;
  is_automatic: boolean;
  is_unread: boolean;
  /** Its conversation has ended. */
  is_last: boolean;
  author: string | null;
  at: number;
  text: string;
  choices: string[];
  files: { name: string; is_image: boolean; is_refused: boolean; url: string }[];
}

export type Period = [start: number, end: number];

export interface Chat {
  version: string;
  title: string;
  welcome: string | null;
  style: Style;
  logo: string | null;
  is_typing: boolean;
  help_centre: boolean;
  /** Extensions, or `*`. */
  file_types: string[];
  state: {
    messages: Message[];
    is_waiting: boolean;
    is_ongoing: boolean;
    wait_minutes: number | null;
    away: { next_opening: number | null; periods: Period[] } | null;
    asks: { is_first: boolean; needs_name: boolean } | null;
    /** Where unseen replies are sent. */
    email: string | null;
  };
}
