using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>The syntax that PostgreSQL 17 and 18 have added, by their grammars and release notes, runs or is refused with 0A000.</summary>
/// <remarks>The new options of COPY are in <c>CopyTests</c>.</remarks>
public sealed class NewerGrammarTests
{
    private const string Objects = """
        create table t (a int primary key constraint k references t, r daterange, j jsonb, g int generated always as (a + 1) stored);
        create index t_sum on t ((a + 1)); create statistics s on a, g from t; create table p (k int) partition by list (k);
        create domain d as int; create type e as enum ('a'); create operator === (leftarg = int, rightarg = int, function = same);
        create function f() returns event_trigger language plpgsql as 'begin end'
        """;

    private const string Setup = $"create function same(int, int) returns bool immutable return $1 = $2; {Objects}";

    private static readonly string[] s_supported =
    [
        "alter table t alter g set expression as (a + 2)",
        "alter table t alter a set statistics default",
        "alter index t_sum alter 1 set statistics default",
        "alter statistics s set statistics default",
        "alter table t set access method default",
        "cluster (verbose) t using t_pkey",
        "analyze only p, t *",
        "create table u (a int, b int generated always as (a) virtual, c int generated always as (a))",
        "merge into t using p on a = k when not matched by source then delete returning merge_action(), old.a",
        "merge into t using p on a = k when not matched by target then do nothing",
        "update t set a = 1 returning with (old as o, new as n) o.a, n.tableoid",
        "create table u (id int generated always as identity) partition by list (id)",
        "select json('1')",
    ];

    private static readonly string[] s_refused =
    [
        "alter table t add not null j",
        "alter table t add constraint \"a name\" not null j no inherit",
        "alter table t add constraint c not null j not valid",
        "alter table t add b int not null no inherit",
        "alter table t add b int constraint c not null no inherit",
        "create table u (a int, not null a)",
        "create table u (not null a, a int)",
        "create table u partition of p (not null k) default",
        "alter table t alter constraint t_a_not_null inherit",
        "alter table t alter constraint \"t_a_not_null\" no inherit",
        "alter table t alter constraint k enforced",
        "alter table t alter constraint k not enforced",
        "alter table t alter constraint k deferrable not enforced",
        "alter table t alter constraint k not enforced initially deferred",
        "create table u (a int check (a > 0) enforced)",
        "create table u (a int check (a > 0) not enforced)",
        "create table u (a int references t enforced)",
        "create table u (a int references t on delete cascade not enforced)",
        "create table u (a int, foreign key (a) references t deferrable enforced)",
        "alter table t add check (a > 0) not valid not enforced",
        "create table u (a int4range, r daterange, primary key (a, r without overlaps))",
        "create table u (a int4range, r daterange, unique (a, r without overlaps))",
        "create table u (a int, r daterange, foreign key (a, period r) references t (a, period r))",
        "create table u (a int, r daterange, foreign key (a, period \"r\") references t)",
        "alter table p add foreign key (k) references t not valid",
        "alter table p add exclude (k with =)",
        "create table u (a int generated always as identity (unlogged))",
        "create table u (a int generated always as identity (start 1 logged))",
        "alter domain d add not null",
        "alter domain d add constraint c not null",
        "alter type e drop value 'a'",
        "alter operator === (int, int) set (hashes, merges)",
        "alter default privileges grant select on large objects to public",
        "alter default privileges revoke all on large objects from public",
        "grant maintain on t to public",
        "create collation c (provider = builtin, locale = 'C.UTF-8')",
        "create database other locale_provider builtin builtin_locale 'PG_UNICODE_FAST' template template0",
        "create event trigger v on login execute function f()",
        "create event trigger v on ddl_command_end when tag in ('REINDEX') execute function f()",
        "create publication n with (publish_generated_columns = stored)",
        "create subscription n connection '' publication n with (connect = false, failover = true)",
        "explain (memory) select 1",
        "explain (analyze, serialize binary) select 1",
        "select now() at local",
        "select (now() at local)::date, localtime at local",
        "select json('1' with unique keys)",
        "select json('1' format json)",
        "select json_scalar(a) from t",
        "select json_serialize('1' format json returning bytea)",
        "select json_serialize('1')",
        "select json_exists(j, '$.a' passing 1 as x false on error) from t",
        "select json_exists(j, '$') from t",
        "select json_value(j, '$.a' returning int default 0 on empty null on error) from t",
        "select json_value(j format json, '$.a') from t",
        "select json_query(j, '$' with conditional array wrapper empty object on empty) from t",
        "select json_query(j, '$' omit quotes on scalar string) from t",
        "select * from json_table('[]', '$[*]' columns (n for ordinality, nested path '$.a' columns (b int exists path '$'))) x",
        "select * from t, lateral json_table(j, '$' as root passing 1 as x columns (b text format json) error on error)",
        "select '$.bigint()'::jsonpath",
        "select '$.decimal(4, 2)'::jsonpath",
        "select '$.timestamp_tz(2)'::jsonpath",
        "select '-infinity'::interval",
        "do 'declare x t.a%type[]; begin end'",
        "do 'declare x t%rowtype array; begin end'",
        "do 'declare c cursor (x int) for select x; begin open c(x => 1); end'",
        "do 'declare c cursor (x int) for select x; begin for r in c(x => 1) loop end loop; end'",
    ];

    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await _node.RunAsync(Setup);
    }

    [OneTimeTearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCaseSource(nameof(s_supported))]
    public async Task A_supported_statement_runs(string statement) =>
        Assert.That(await _node.RunAsync($"begin; {statement}").StateAsync(), Is.EqualTo("done"));

    [TestCaseSource(nameof(s_refused))]
    public async Task Any_other_statement_is_refused_as_not_supported(string statement) =>
        Assert.That(await _node.RunAsync(statement).StateAsync(), Is.EqualTo("0A000"));

    [Test, Category("Slow")]
    public void PostgreSQL_18_parses_every_statement()
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        using Npgsql.NpgsqlConnection? connection = postgres?.Connect();
        if (connection is not { PostgreSqlVersion.Major: >= 18 })
        {
            Assert.Ignore("This needs PostgreSQL 18. SHARDFORGE_POSTGRES names its folder.");
            return;
        }

        Assert.That(StateOf(Setup), Is.Null);
        foreach (string statement in s_supported.Concat(s_refused))
        {
            Assert.That(StateOf("rollback; begin"), Is.Null);
            Assert.That(StateOf(statement), Is.Not.EqualTo("42601"), statement);
        }

        string? StateOf(string text)
        {
            using Npgsql.NpgsqlCommand command = new(text, connection);
            try
            {
                command.ExecuteNonQuery();
                return null;
            }
            catch (Npgsql.PostgresException error)
            {
                return error.SqlState;
            }
        }
    }
}
