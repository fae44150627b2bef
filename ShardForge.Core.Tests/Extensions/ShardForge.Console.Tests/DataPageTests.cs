using System.Text.Json.Nodes;
using ShardForge.WebConsole;

namespace ShardForge.Tests.WebConsole;

/// <summary>What the console says about databases, partitioned tables, slow statements and the outcome of actions.</summary>
public sealed class DataPageTests
{
    private ShardForgeCluster _node = null!;
    private ConsoleHost _host = null!;
    private ConsoleClient _client = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 2, OperationTimeout = TimeSpan.FromMinutes(2) });
        _host = await ConsoleHost.StartAsync(
            _node, new ShardForgeConsoleOptions { AllowActions = true, ShowData = true, SqlRole = static _ => "shardforge" });
        _client = new ConsoleClient(_host.Root);
    }

    [TearDown]
    public async Task CloseAsync()
    {
        _client.Dispose();
        await _host.DisposeAsync();
        await _node.DisposeAsync();
    }

    [Test]
    public async Task Tables_statements_sessions_and_events_belong_to_their_database()
    {
        await ConsoleHost.RunAsync(_node, "create database shop");
        await _client.PostAsync("sql/write", """{ "database": "shop", "text": "create table items (id int primary key)" }""");
        await using Admin.IAdminSqlSession session = await _node.Admin.OpenSqlAsync("shop");
        await session.RunAsync("set log_min_duration_statement = 0; select count(*) from items").CountAsync();

        Assert.That((int)(await _client.ReadAsync("tables"))["tables"]!, Is.Zero);
        Assert.That((string?)(await _client.ReadAsync("tables?database=shop"))["rows"]![0]!["name"], Is.EqualTo("items"));
        Assert.That((string?)(await _client.ReadAsync("table?database=shop&schema=public&name=items"))["ddl"], Does.Contain("PRIMARY KEY"));
        foreach ((string list, string field) in new[] { ("statements", "query"), ("slow", "query"), ("events", "text") })
        {
            Assert.That((await ItemsAsync(list)).Where(each => $"{each[field]}".Contains("items", StringComparison.Ordinal))
                .Select(static each => (string?)each["database"]), Is.Not.Empty.And.All.EqualTo("shop"), list);
        }

        Assert.That((await ItemsAsync("sessions")).Select(static each => (string?)each["database"]), Has.Some.EqualTo("shop"));
    }

    [Test]
    public async Task A_partitioned_table_has_the_rows_of_its_partitions_and_only_real_indexes()
    {
        await CreatePartitionsAsync();
        await ConsoleHost.RunAsync(_node, "insert into log select i, i from generate_series(1, 30) i");
        JsonNode page = await _client.ReadAsync("tables", static page => (long?)page["rows"]![0]!["rows"] == 30);
        JsonNode table = (await _client.ReadAsync("table?schema=public&name=log"))["table"]!;
        Assert.That(table["indexes"]!.AsArray().Select(static each => (string?)each!["name"]), Is.EqualTo(new[] { "log_pkey", "by_n" }));
        Assert.That((long)table["indexes"]![1]!["bytes"]!, Is.Positive);
        Assert.That((long)page["bytes"]!, Is.EqualTo((long)page["rows"]![0]!["bytes"]!), "a partition counts once");
    }

    [Test]
    public async Task The_DDL_of_a_partitioned_table_and_its_partition_creates_them_again()
    {
        await CreatePartitionsAsync();
        await ConsoleHost.RunAsync(_node, "create index odd on log (n) where n::text <> ' ON ONLY '");
        string ddl = await ReadAsync();
        Assert.That(ddl, Does.Contain("PARTITION BY RANGE (id)").And.Contain("FOR VALUES FROM (0) TO (10)"));
        Assert.That(ddl, Does.Contain("odd ON public.log USING").And.Contain("' ON ONLY '"));
        await ConsoleHost.RunAsync(_node, "drop table log");
        await ConsoleHost.RunAsync(_node, ddl);
        Assert.That(await ReadAsync(), Is.EqualTo(ddl));

        async Task<string> ReadAsync() => $"{(await _client.ReadAsync("table?schema=public&name=log"))["ddl"]}\n"
            + $"{(await _client.ReadAsync("table?schema=public&name=log_low"))["ddl"]}";
    }

    [Test]
    public async Task All_slow_statements_are_counted_and_the_slowest_is_kept()
    {
        await ConsoleHost.RunAsync(_node,
            $"set log_min_duration_statement = 0; select pg_sleep(0.2); {string.Concat(Enumerable.Repeat("select 1;", 250))}");
        JsonNode slow = await _client.ReadAsync("slow?brief=1");
        Assert.That((long)slow["total"]!, Is.GreaterThanOrEqualTo(251));
        Assert.That(slow["items"]!.AsArray().Max(static each => (double)each!["milliseconds"]!), Is.GreaterThan(150));
    }

    [Test]
    public async Task The_events_say_how_an_action_ended()
    {
        await _client.PostAsync("actions/move-leader", """{ "shard": 0, "node": "nobody", "isConfirmed": true }""");
        await _client.PostAsync("actions/back-up", """{ "isConfirmed": true }""");
        await _client.PostAsync("actions/set", """{ "name": "history.window", "value": "2h", "isConfirmed": true }""");
        await _client.RunSqlAsync("write", "select 1 / 0");
        string?[] events = [.. (await ItemsAsync("events")).Select(static each => (string?)each["text"])];
        Assert.That(events, Has.One.StartsWith("The request to move the leader of shard 0 to nobody failed. "));
        Assert.That(events, Has.One.StartsWith("The request to back up now failed. "));
        Assert.That(events, Has.One.EqualTo("The request to set history.window to 2h succeeded."));
        Assert.That(events, Has.One.EndsWith("failed. It ended with the error 22012."));
    }

    private Task<string?> CreatePartitionsAsync() => ConsoleHost.RunAsync(_node, """
        create table log (id int primary key, n int) partition by range (id); create index by_n on log (n);
        create table log_low partition of log for values from (0) to (10); create table log_rest partition of log default
        """);

    private async Task<IEnumerable<JsonNode>> ItemsAsync(string list) =>
        (await _client.ReadAsync(list))["items"]!.AsArray().OfType<JsonNode>();
}
