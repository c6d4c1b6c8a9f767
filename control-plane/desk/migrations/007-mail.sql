
-- Those of its addresses that nothing vouches for, sealed with the data key.
ALTER TABLE contact ADD COLUMN claimed_emails TEXT;
-- The version whose addresses are in contact_email. An instance of 0.3.0 leaves it behind.
ALTER TABLE contact ADD COLUMN indexed_version BIGINT NOT NULL DEFAULT 0;
-- pending or merged, for a contact that 0.3.0 has made of an e-mail's sender.
ALTER TABLE contact ADD COLUMN automatic_merge TEXT;
CREATE INDEX contact_unindexed ON contact (id) WHERE indexed_version <> version;
CREATE INDEX contact_automatic_merge ON contact (automatic_merge, id) WHERE automatic_merge IS NOT NULL;

CREATE TABLE contact_email (
  id TEXT PRIMARY KEY, -- the next two columns
  hash TEXT NOT NULL, -- of the address, keyed
  contact_id TEXT NOT NULL REFERENCES contact (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  is_claimed BIGINT NOT NULL
);
CREATE INDEX contact_email_hash ON contact_email (hash, is_claimed, contact_id);
CREATE INDEX contact_email_contact ON contact_email (contact_id);

-- Two contacts that somebody has found to be different people. Each pair has a row in both directions.
CREATE TABLE distinction (
  id TEXT PRIMARY KEY, -- the next two columns
  contact_id TEXT NOT NULL REFERENCES contact (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  other_id TEXT NOT NULL REFERENCES contact (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED
);
CREATE INDEX distinction_contact ON distinction (contact_id);
CREATE INDEX distinction_other ON distinction (other_id);

-- An e-mail's headers, sealed with the contact's key. 0.3.0 would drop them from content.
ALTER TABLE message ADD COLUMN mail TEXT;

-- The Message-ID of a received e-mail.
CREATE TABLE mail_id (
  id TEXT PRIMARY KEY, -- the next two columns
  hash TEXT NOT NULL, -- keyed
  conversation_id TEXT NOT NULL REFERENCES conversation (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED
);
CREATE INDEX mail_id_hash ON mail_id (hash);
CREATE INDEX mail_id_conversation ON mail_id (conversation_id);

-- An address other than the customer's in the headers of a conversation's e-mails.
CREATE TABLE participant (
  id TEXT PRIMARY KEY, -- the next two columns
  hash TEXT NOT NULL, -- of the address, keyed
  conversation_id TEXT NOT NULL REFERENCES conversation (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  role BIGINT NOT NULL -- 0 is only named, 1 may write in it, and 2 also gets replies
);
CREATE INDEX participant_hash ON participant (hash);
CREATE INDEX participant_conversation ON participant (conversation_id);
