using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>What <c>pg_dump</c> 18 writes for the features of PostgreSQL 16 to 18 is loaded, or refused as not supported.</summary>
public sealed class NewerDumpTests
{
    private const string Objects = """
        create table t (a int primary key, r daterange, j jsonb); create table p (k int) partition by list (k);
        create function f() returns event_trigger language plpgsql as 'begin end'
        """;

    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await _node.RunAsync(Objects);
    }

    [OneTimeTearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase("CREATE COLLATION c (provider = builtin, locale = 'C.UTF-8')")]
    [TestCase("CREATE TABLE u (a text COLLATE pg_catalog.pg_c_utf8)")]
    [TestCase("CREATE TABLE u (CONSTRAINT here NOT NULL a) INHERITS (t)")]
    [TestCase("CREATE TABLE u (NOT NULL j) INHERITS (t)")]
    [TestCase("CREATE TABLE u (a integer NOT NULL NO INHERIT)")]
    [TestCase("CREATE TABLE u (a integer, CONSTRAINT c CHECK ((a > 0)) NOT ENFORCED)")]
    [TestCase("ALTER TABLE t ADD CONSTRAINT c NOT NULL j NOT VALID")]
    [TestCase("ALTER TABLE t ADD CONSTRAINT c FOREIGN KEY (a) REFERENCES t(a) NOT ENFORCED")]
    [TestCase("ALTER TABLE t ADD CONSTRAINT c UNIQUE (a, r WITHOUT OVERLAPS)")]
    [TestCase("ALTER TABLE t ADD CONSTRAINT c FOREIGN KEY (a, PERIOD r) REFERENCES t(a, PERIOD r)")]
    [TestCase("ALTER TABLE p ADD CONSTRAINT c FOREIGN KEY (k) REFERENCES t(a) NOT VALID")]
    [TestCase("ALTER TABLE t ALTER COLUMN a ADD GENERATED ALWAYS AS IDENTITY (SEQUENCE NAME s UNLOGGED START WITH 1)")]
    [TestCase("COMMENT ON CONSTRAINT t_a_not_null ON t IS 'x'")]
    [TestCase("SET LOCAL check_function_bodies = false; CREATE TABLE u (a int CONSTRAINT c NOT NULL);"
        + "COMMENT ON CONSTRAINT c ON u IS 'x'")]
    [TestCase("CREATE DOMAIN d AS integer NOT NULL; COMMENT ON CONSTRAINT d_not_null ON DOMAIN d IS 'x'")]
    [TestCase("GRANT MAINTAIN ON TABLE t TO PUBLIC")]
    [TestCase("ALTER DEFAULT PRIVILEGES GRANT SELECT ON LARGE OBJECTS TO PUBLIC")]
    [TestCase("CREATE PUBLICATION n WITH (publish = 'insert', publish_generated_columns = stored)")]
    [TestCase("CREATE EVENT TRIGGER e ON login EXECUTE FUNCTION f()")]
    [TestCase("CREATE VIEW v AS SELECT x.b FROM t, LATERAL JSON_TABLE(t.j, '$' AS path_0 COLUMNS (b integer PATH '$.b')) x")]
    public async Task A_statement_is_refused(string statement) =>
        Assert.That(await _node.RunAsync(statement).StateAsync(), Is.EqualTo("0A000"));

    [Test]
    public async Task A_view_is_refused([Values(
        "JSON_VALUE(j, '$' RETURNING integer)", "JSON_QUERY(j, '$' RETURNING jsonb WITHOUT WRAPPER KEEP QUOTES)", "JSON_EXISTS(j, '$')",
        "JSON_SERIALIZE(j RETURNING text)", "JSON_SCALAR(a)", "JSON('1'::text WITH UNIQUE KEYS)", "(now() AT LOCAL)", "SYSTEM_USER",
        "'infinity'::interval", "'$.string()'::jsonpath", "array_sort(ARRAY[a])", "random(1, a)", "min(ROW(a, a))", "(a)::bytea",
        "jsonb_strip_nulls(j, true)", "to_tsvector('estonian'::regconfig, 'a'::text)",
        "regexp_like(string => 'a'::text, pattern => 'b'::text)")] string value) =>
        Assert.That(await _node.RunAsync($"CREATE VIEW v AS SELECT {value} AS x FROM t").StateAsync(), Is.EqualTo("0A000"));

    [Test]
    public async Task A_Roman_numeral_must_have_the_standard_form([Values("IIII", "MMMM", "VX", "IXI", " ", "a")] string numeral) =>
        Assert.That(await _node.RunAsync($"SELECT to_number('{numeral}', 'RN')").StateAsync(), Is.EqualTo("22P02"));

    [TestCase("SELECT * FROM pg_catalog.pg_restore_relation_stats('version', '180001'::integer, 'relname', 't')", "f")]
    [TestCase("SELECT * FROM pg_catalog.pg_restore_attribute_stats('version', '180001'::integer, 'attname', 'a')", "f")]
    [TestCase("CREATE TABLE w () WITH (vacuum_max_eager_freeze_failure_rate='0.1'); SELECT count(*) FROM w", "0")]
    [TestCase("CREATE FUNCTION json_value(int, int) RETURNS int RETURN $1 + $2; SELECT json_value(1, 2)", "3")]
    [TestCase("SELECT EXTRACT(week FROM '-20 days 400 hours 3 months'::interval)", "-2")]
    [TestCase("SELECT num_nulls(j::int2, j::int4, j::int8, j::numeric, j::float8, j::bool) FROM (VALUES ('null'::jsonb)) v (j)", "6")]
    [TestCase("SELECT to_number('  mcmxciv AD', 'RN')", "1994")]
    [TestCase("SELECT count(*) FROM generate_series(1, 3999) n WHERE to_number(to_char(n, 'RN'), 'RN') = n", "3999")]
    public async Task A_statement_runs(string statement, string expected) =>
        Assert.That(await _node.RunAsync($"begin; {statement}"), Is.EqualTo(expected));
}
