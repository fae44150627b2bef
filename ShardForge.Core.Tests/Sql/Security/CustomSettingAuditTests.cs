using System.Net;
using Npgsql;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Security;

/// <summary>The audit log and the event history name a custom setting, and never have its value.</summary>
public sealed class CustomSettingAuditTests
{
    private const string Secret = "4711081542";

    private readonly AuditRecorder _log = new();
    private ShardForgeCluster _db = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _db = await ShardForgeCluster.OpenAsync(new()
        {
            Durable = false,
            ShardCount = 1,
            LoggerFactory = _log,
            Postgres = new() { EndPoint = new(IPAddress.Loopback, 0), TrustLocal = true },
        });
        await _db.RunAsync("""
            create role ann login; create table t (n int); create function f() returns int return 1;
            alter role all set log_statement = 'all'; alter role all set log_connections = on;
            alter role all set log_parameter_max_length = -1; alter role all set log_min_duration_statement = 0
            """);
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        await _db.DisposeAsync();
        _log.Dispose();
    }

    [SetUp]
    public void Clear() => _log.Clear();

    [TearDown]
    public async Task Nothing_has_the_value()
    {
        Assert.That(_log.Lines, Has.None.Contains(Secret));
        Assert.That((await _db.Admin.GetEventsAsync()).Items.Select(static each => each.Text), Has.None.Contains(Secret));
    }

    [TestCase("set app.key = '#'", "set app.key = '***'")]
    [TestCase("SET SESSION app.key TO word#, -#, \"#\"", "SET SESSION app.key TO '***', -'***', '***'")]
    [TestCase("set local /* # */ \"app.key\" = #", "set local /***/ \"app.key\" = '***'")]
    [TestCase("set app.key to default", "set app.key to default")]
    [TestCase("alter role ann set app.key = '#'", "alter role ann set app.key = '***'")]
    [TestCase("alter database postgres set a.b.c to $$#$$", "alter database postgres set a.b.c to '***'")]
    [TestCase("alter function f set app.key = # set work_mem = '1MB'", "alter function f set app.key = '***' set work_mem = '1MB'")]
    [TestCase("select set_config('app.key', #::text, false)", "select set_config('app.key', '***'::text, false)")]
    [TestCase("select set_config(k, v, true) from (values ('a.b', '#')) s (k, v)",
        "select set_config(k, v, true) from (values ('***', '***')) s (k, v)")]
    [TestCase("do $$ begin set app.key = '#'; end $$", "do '***'")]
    [TestCase("do $$ begin execute format('set %I = %L', 'app.key', '#'); end $$", "do '***'")]
    [TestCase("select set_config('role', 'ann', true)", "select set_config('role', 'ann', true)")]
    [TestCase("update t set n = 5", "update t set n = 5")]
    public async Task A_statement_is_logged_without_the_value(string statement, string logged)
    {
        await using NpgsqlConnection session = await _db.ConnectAsync();
        await Connections.StateAsync(session.AskAsync(statement.Replace("#", Secret, StringComparison.Ordinal)));
        Assert.That(_log.Statements, Has.Some.EqualTo(logged));
    }

    [Test]
    public async Task Parameters_and_arguments_are_left_out()
    {
        await using NpgsqlConnection session = await _db.ConnectAsync();
        await using NpgsqlCommand set = new("select set_config('app.key', $1, false)", session);
        set.Parameters.Add(new() { Value = Secret });
        await set.ExecuteNonQueryAsync();
        await session.AskAsync($"prepare p (text) as select set_config('app.key', $1, false); execute p ('{Secret}')");
        Assert.That(_log.Statements, Has.Exactly(3).Contains("app.key"));
    }

    [Test]
    public async Task A_refusal_and_the_options_of_a_login_have_no_value()
    {
        await using NpgsqlConnection session = await _db.ConnectAsync($"Username=ann;Options=-c app.key={Secret}");
        Assert.That(await Connections.StateAsync(session.AskAsync($"alter role ann set app.key = '{Secret}'")), Is.EqualTo("42501"));
        Assert.That(await Connections.StateAsync(_db.ConnectAsync($"Options=-c app.key={Secret} -c nothing=1")), Is.EqualTo("42704"));
        Assert.That(await Connections.StateAsync(_db.ConnectAsync($"Options=-c app.key {Secret}")), Is.EqualTo("42601"));
    }
}
