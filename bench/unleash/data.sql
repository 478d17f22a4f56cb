-- 400 flags in two environments, with 1,200 strategies. All times are relative to now.
insert into features (name, description, type, project, created_at, created_by_user_id)
  select 'flag-' || n, 'Rollout of change ' || n, 'release', 'default', now() - n * interval '2 h', 2 + n % 30
  from generate_series(0, 399) n;

insert into feature_environments (environment, feature_name, enabled)
  select e.name, f.name, hashtext(f.name) % 3 <> 0 from features f, environments e;

insert into feature_strategies (id, feature_name, project_name, environment, strategy_name, parameters, constraints, sort_order)
  select md5(feature_name || environment || n)::uuid, feature_name, 'default', environment, 'flexibleRollout',
    jsonb_build_object('rollout', '50', 'stickiness', 'default', 'groupId', feature_name),
    case n when 1 then '[]' else '[{"contextName":"userId","operator":"IN","values":["7","8","9"]}]' end::jsonb, n
  from feature_environments, generate_series(1, case environment when 'production' then 2 else 1 end) n;

insert into feature_lifecycles
  select name, stage, created_at + n * interval '1 min'
  from features, unnest('{initial,pre-live,live}'::text[]) with ordinality s(stage, n);

-- Ten segments, which a sixth of the strategies use, and a tag per flag.
insert into segments (name, created_by, constraints)
  select 'segment-' || n, 'admin', '[{"contextName":"appName","operator":"IN","values":["service-1"]}]'
  from generate_series(1, 10) n;

insert into feature_strategy_segment
  select id, 1 + abs(hashtext(feature_name)) % 10 from feature_strategies where hashtext(id) % 6 = 0;

insert into tags select 'simple', 'team-' || n from generate_series(0, 11) n;
insert into feature_tag select name, 'simple', 'team-' || abs(hashtext(name)) % 12 from features;

-- Two days of hourly usage counts from ten services.
insert into client_applications (app_name, seen_at, strategies, announced)
  select 'service-' || n, now(), '["default"]', true from generate_series(0, 9) n;

insert into client_metrics_env
  select feature_name, 'service-' || substr(feature_name, 6)::int % 10, environment,
    date_trunc('hour', now()) - n * interval '1 h', 90, 10
  from generate_series(46, 0, -1) n, feature_environments order by n desc;

-- 30,000 past events, without running their triggers.
set session_replication_role = replica;

insert into events (created_at, type, created_by, created_by_user_id, data, project, environment, feature_name, announced)
  select now() - (30000 - n) * interval '15 min',
    ('{feature-environment-enabled,feature-environment-disabled,feature-strategy-update}'::text[])[1 + n % 3],
    'user-' || n % 30, 2 + n % 30,
    json_build_object('name', 'flexibleRollout', 'parameters', json_build_object('rollout', n % 100)),
    'default', ('{development,production}'::text[])[1 + n / 400 % 2], 'flag-' || n % 400, true
  from generate_series(1, 30000) n;

-- Unleash adds the address on a login's first page. Without this, only the first mode would pay for those writes.
update unleash_session set sess = sess::jsonb || '{"ip":"127.0.0.1"}';
