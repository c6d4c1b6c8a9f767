-- 30 days of a centre, for SQLite and PostgreSQL. The table seed_agent has the agents, and seed has the time.
-- Each agent takes 30 calls in a shift of 8 hours, and today's shift has just ended. Statements end at a semicolon.

INSERT INTO account (id, email, name, rights)
SELECT (100000 + n) || '00-0000-7000-8000-000000000000', 'agent' || n || '@example.com', 'Agent ' || n,
  '{"roles":["agent"],"skills":{"support":2,"lang.en":1}}'
FROM seed_agent;

INSERT INTO credential (id, kind, account_id, name, scopes, created_at, expires_at)
SELECT session, 'session', (100000 + n) || '00-0000-7000-8000-000000000000', '', '', now_ms, now_ms + 36000000
FROM seed_agent, seed;

-- The ids of calls are in no order, like those of the mesh. Each customer has ten calls. Those of each agent's last
-- call exist already, because only desk can make the key that reading them needs.
CREATE TABLE seed_call AS
WITH RECURSIVE calls (i) AS (
  SELECT CAST(0 AS BIGINT) UNION ALL SELECT i + 1 FROM calls WHERE i + 1 < (SELECT 900 * agents FROM seed)
), shown AS (SELECT id, ROW_NUMBER() OVER (ORDER BY id) - 1 AS n FROM contact)
SELECT i, (10000000000 + i * 2654435761 % 4294967291) || '000000000000000000000' AS call_id,
  (100000 + i % agents) || '00-0000-7000-8000-000000000000' AS agent,
  CASE WHEN i / agents % 90 = 89 THEN shown.id
    ELSE (10000000 + i * 7919 % (90 * agents)) || '-0000-7000-8000-000000000000' END AS contact_id,
  now_ms - (29 - i / agents / 30) * 86400000 - 29760000 + i % (30 * agents) * 960000 / agents AS at,
  now_ms - 1000000 AS cached_until
FROM calls CROSS JOIN seed JOIN shown ON shown.n = i % agents;

INSERT INTO contact (id, data_key, profile, is_minor, active_at)
SELECT contact_id, '', '', 0, MAX(at) FROM seed_call
WHERE contact_id NOT IN (SELECT id FROM contact) GROUP BY contact_id;

INSERT INTO call (id, contact_id, app, is_outbound, source, started_at, answered_at, ended_at, cause, cached_has_ticket)
SELECT call_id, contact_id, 'line', 0, 3, at, at, at + 330000, 'normal', 1 FROM seed_call;

-- The cached values are filled in, as they are in a centre that has run this version for the 30 days.
INSERT INTO ticket (id, call_id, queue, target_s, entered_at, queued_at, wait_ended_at, result, ended_by, agent,
  wait_ms, talk_ms, hold_ms, cached_wrap_ms, cached_is_outbound, cached_is_first, cached_is_repeat, cached_score,
  cached_is_warm_transfer, cached_call_result, cached_first_contact)
SELECT 'CA' || call_id || '-1', call_id, 'queue' || i % 7, 20, at, at, at + i % 29 * 1000, 'answered', 'caller', agent,
  i % 29 * 1000, 280000, 20000, CASE WHEN at < cached_until THEN 30000 END, 0, 1, 1, CASE WHEN i % 11 = 0 THEN 4 ELSE 0 END,
  0, 'answered', 0
FROM seed_call;

INSERT INTO wrap_up (id, ticket_id, agent, code, wrap_ms)
SELECT 'CA' || call_id || '-1 ' || agent, 'CA' || call_id || '-1', agent, 'Solved', 30000 FROM seed_call;

INSERT INTO survey (id, score) SELECT call_id, 4 FROM seed_call WHERE i % 11 = 0;

INSERT INTO failed_offer (id, ticket_id, entered_at, agent, result)
SELECT 'CA' || call_id || '-1 0', 'CA' || call_id || '-1', at, agent, 'missed' FROM seed_call WHERE i % 19 = 0;

-- The router reports at least every five minutes, so a call and the pause after it are five intervals.
INSERT INTO agent_interval (id, agent, status, is_busy, started_at, ended_at)
WITH parts (n, is_busy, from_ms, to_ms) AS (
  VALUES (0, 1, 0, 300000), (1, 1, 300000, 330000), (2, 0, 330000, 630000), (3, 0, 630000, 930000), (4, 0, 930000, 960000)
)
SELECT 'interval-' || (10000000 + 5 * i + n), agent, 'available', is_busy, at + from_ms, at + to_ms
FROM seed_call CROSS JOIN parts;

DROP TABLE seed_call;
