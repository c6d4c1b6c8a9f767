-- As the calls API names it.
ALTER TABLE call ADD COLUMN status TEXT;

-- The id is the name of its document.
CREATE TABLE campaign (
  id TEXT PRIMARY KEY,
  is_running BIGINT NOT NULL DEFAULT 0,
  free BIGINT NOT NULL DEFAULT 0, -- agents, as the dialler has last seen them
  problem TEXT
);

CREATE TABLE lead (
  id TEXT PRIMARY KEY,
  campaign TEXT NOT NULL,
  contact_id TEXT NOT NULL,
  number TEXT NOT NULL, -- a keyed hash
  area TEXT NOT NULL, -- the country and the time zones, which decide its hours
  has_consent BIGINT NOT NULL,
  attempts BIGINT NOT NULL DEFAULT 0,
  attempt_id TEXT, -- the latest
  result TEXT, -- of that, or why it was not called
  ready_at BIGINT, -- null while it is called, and when it is done
  due_at BIGINT, -- the same, but later outside its hours
  agent TEXT -- who previews it
);
CREATE INDEX lead_due ON lead (campaign, due_at);
CREATE INDEX lead_contact ON lead (contact_id);
CREATE INDEX lead_agent ON lead (agent) WHERE agent IS NOT NULL;

CREATE TABLE attempt (
  id TEXT PRIMARY KEY,
  campaign TEXT NOT NULL,
  mode TEXT NOT NULL,
  lead_id TEXT, -- null after an erasure, like the next two
  contact_id TEXT,
  number TEXT,
  placed_at BIGINT NOT NULL,
  waiting_agent TEXT, -- who has asked for it, until the dialler submits it
  call_id TEXT,
  ticket_id TEXT,
  connected_at BIGINT, -- when the dialler saw it at an agent
  is_late BIGINT NOT NULL DEFAULT 0,
  result TEXT,
  disposition TEXT
);
CREATE INDEX attempt_campaign ON attempt (campaign, placed_at);
CREATE INDEX attempt_number ON attempt (number, placed_at);
CREATE INDEX attempt_contact ON attempt (contact_id);
CREATE INDEX attempt_ticket ON attempt (ticket_id);
CREATE INDEX attempt_open ON attempt (placed_at) WHERE result IS NULL OR result = 'unknown';

-- An agent who wants to leave a predictive campaign.
CREATE TABLE break_request (id TEXT PRIMARY KEY, asked_at BIGINT NOT NULL, granted_at BIGINT);

CREATE TABLE do_not_call_list (
  id TEXT PRIMARY KEY,
  upload TEXT NOT NULL, -- the latest
  numbers BIGINT NOT NULL,
  updated_at BIGINT NOT NULL,
  problem TEXT -- null if the latest upload is complete
);

CREATE TABLE do_not_call (
  id TEXT PRIMARY KEY, -- the keyed hash of the number, followed by the upload
  list TEXT NOT NULL,
  upload TEXT NOT NULL
);
CREATE INDEX do_not_call_upload ON do_not_call (list, upload);

-- Imported history. A slot is a half hour since 1970.
CREATE TABLE volume (id TEXT PRIMARY KEY, queue TEXT NOT NULL, slot BIGINT NOT NULL, calls BIGINT NOT NULL);
CREATE INDEX volume_queue ON volume (queue, slot);

-- A shift with breaks has a row for each part.
CREATE TABLE shift (
  id TEXT PRIMARY KEY,
  week TEXT NOT NULL, -- its Monday
  day TEXT NOT NULL, -- in the agent's zone
  agent TEXT NOT NULL,
  queue TEXT NOT NULL,
  started_at BIGINT NOT NULL,
  ended_at BIGINT NOT NULL
);
CREATE INDEX shift_started ON shift (started_at);
