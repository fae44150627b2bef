using System.Net;
using System.Text.Json.Nodes;
using ShardForge.WebConsole;

namespace ShardForge.Tests.WebConsole;

/// <summary>What the options allow, and how actions and the SQL editor are guarded.</summary>
public sealed class ActionTests
{
    private const HttpStatusCode Forbidden = HttpStatusCode.Forbidden;
    private const string Change = """{ "name": "history.window", "value": "2h", "isConfirmed": true }""";

    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 2, OperationTimeout = TimeSpan.FromMinutes(2) });
        await ConsoleHost.RunAsync(_node, """
            create table notes (id int primary key); create table secrets (id int primary key); create sequence numbers;
            create function add_note() returns int language sql as 'insert into notes values (9) returning id';
            insert into notes values (1); create role clerk; grant all on notes, numbers to clerk
            """);
    }

    [TearDown]
    public ValueTask CloseAsync() => _node.DisposeAsync();

    [Test]
    public async Task By_default_nothing_can_be_changed_and_no_data_is_shown()
    {
        await using ConsoleHost host = await ConsoleHost.StartAsync(_node, new ShardForgeConsoleOptions { SqlRole = static _ => "clerk" });
        using ConsoleClient client = new(host.Root);
        Assert.That((await client.PostAsync("actions/set", Change)).Status, Is.EqualTo(Forbidden));
        Assert.That((await client.PostAsync("sql/read", """{ "text": "select 1" }""")).Status, Is.EqualTo(Forbidden));
        Assert.That(await client.GetStatusAsync("api/keys"), Is.EqualTo(Forbidden));
        Assert.That(await _node.Settings.GetHistoryAsync(), Is.Empty);
    }

    [Test]
    public async Task An_action_needs_the_token_and_the_origin_and_a_confirmation_and_is_recorded_with_the_user()
    {
        await using ConsoleHost host = await ConsoleHost.StartAsync(_node, new ShardForgeConsoleOptions { AllowActions = true });
        using ConsoleClient client = new(host.Root);
        Assert.That((await client.PostAsync("actions/set", Change, token: new string('0', 32))).Status, Is.EqualTo(Forbidden));
        Assert.That((await client.PostAsync("actions/set", Change, origin: "http://other.test")).Status, Is.EqualTo(Forbidden));
        foreach (string malformed in new[] { "", "[", "null", "{}", """{ "name": 1 }""" })
            Assert.That((await client.PostAsync("actions/set", malformed)).Status, Is.EqualTo(HttpStatusCode.BadRequest), malformed);
        Assert.That((await client.PostAsync("actions/set", """{ "name": "history.window", "value": "soon" }""")).Text,
            Does.StartWith("{\"error\":"));
        Assert.That((await client.PostAsync("actions/set", """{ "name": "history.window", "value": "2h" }""")).Text,
            Does.Contain("would be 02:00:00"));
        Assert.That(await _node.Settings.GetHistoryAsync(), Is.Empty);
        Assert.That(host.Messages, Is.Empty);

        Assert.That((await client.PostAsync("actions/set", Change)).Text, Does.Contain("history.window is 02:00:00"));
        SettingChange change = (await _node.Settings.GetHistoryAsync()).Single();
        Assert.That(change.By, Does.Contain(ConsoleHost.User));
        Assert.That(host.Messages, Is.EqualTo(new[] { $"Console user {ConsoleHost.User} asked to set history.window to 2h." }));
        Assert.That((await _node.Admin.GetStatusAsync()).Nodes.Single().SettingsRevision, Is.EqualTo(change.Revision));
    }

    [Test]
    public async Task Without_AllowActions_the_editor_cannot_write()
    {
        await using ConsoleHost host = await ConsoleHost.StartAsync(_node,
            new ShardForgeConsoleOptions { ShowData = true, SqlRole = static _ => "shardforge" });
        using ConsoleClient client = new(host.Root);
        Assert.That((await client.PostAsync("sql/write", """{ "text": "delete from notes" }""")).Status, Is.EqualTo(Forbidden));
        string[] writes =
        [
            "delete from notes", "commit; delete from notes", "set transaction read write; delete from notes", "drop table notes",
            "with gone as (delete from notes returning id) select * from gone", "explain analyze delete from notes", "select add_note()",
            "select nextval('numbers')", "select * into copied from notes", "explain analyze create table copied as select 1",
            "select set_config('default_transaction_read_only', 'off', false); select add_note()",
            "select set_config('transaction_read_only', 'off', true); select add_note()",
        ];
        foreach (string text in writes)
        {
            JsonNode answer = await client.RunSqlAsync("read", text);
            Assert.That((string?)answer["failure"]?["sqlState"], Is.AnyOf("25006", "25001", "0A000"), text);
        }

        Assert.That(await ConsoleHost.RunAsync(_node, "select sum(id) from notes where to_regclass('copied') is null"), Is.EqualTo("1"));
        Assert.That((await client.RunSqlAsync("read", "explain delete from notes"))["failure"], Is.Null);
    }

    [Test]
    public async Task The_editor_has_only_the_privileges_of_its_role_and_bounds_its_results()
    {
        await using ConsoleHost host = await ConsoleHost.StartAsync(_node,
            new ShardForgeConsoleOptions { AllowActions = true, ShowData = true, SqlRole = static _ => "clerk" });
        using ConsoleClient client = new(host.Root);
        foreach (string before in new[] { "", "reset role;", "reset session authorization;", "set session authorization shardforge;" })
        {
            JsonNode refused = await client.RunSqlAsync("write", $"{before} select * from secrets");
            Assert.That((string?)refused["failure"]?["sqlState"], Is.EqualTo("42501"), before);
        }

        JsonNode own = await client.RunSqlAsync("read", "select usename from pg_stat_activity where pid = pg_backend_pid()");
        Assert.That((string?)own["results"]![0]!["rows"]![0]![0], Is.EqualTo("clerk"));

        JsonNode cut = await client.RunSqlAsync("read", "select generate_series(1, 5000)");
        Assert.That((cut["results"]![0]!["rows"]!.AsArray().Count, (bool)cut["isTruncated"]!), Is.EqualTo((1_000, true)));
        Assert.That((bool)(await client.RunSqlAsync("write", "begin; delete from notes"))["isRolledBack"]!, Is.True);
        await client.RunSqlAsync("write", "insert into notes select generate_series(2, 1200) returning id; select 1");
        Assert.That(await ConsoleHost.RunAsync(_node, "select count(*) from notes"), Is.EqualTo("1200"), "a cut result is committed");
        Assert.That(host.Messages, Has.All.EqualTo($"Console user {ConsoleHost.User} asked to run SQL that writes, as role clerk."));
    }

    [Test]
    public async Task The_DDL_of_a_table_creates_it_again()
    {
        const string Name = "\"it's \"\"odd\"\"\"";
        await ConsoleHost.RunAsync(_node, $"""
            create table {Name} (id int generated always as identity primary key, note int references notes, code text not null unique,
                n numeric(5, 2) default 1 check (n > 0), twice numeric generated always as (n * 2) stored);
            create index by_n on {Name} (n desc) where n > 1
            """);
        await using ConsoleHost host = await ConsoleHost.StartAsync(_node, new ShardForgeConsoleOptions());
        using ConsoleClient client = new(host.Root);
        string question = $"table?schema=public&name={Uri.EscapeDataString("it's \"odd\"")}";
        string ddl = (string)(await client.ReadAsync(question))["ddl"]!;
        Assert.That(ddl, Does.Contain("AS IDENTITY").And.Contain("REFERENCES public.notes").And.Contain("STORED").And.Contain("by_n"));
        await ConsoleHost.RunAsync(_node, $"drop table {Name}");
        await ConsoleHost.RunAsync(_node, ddl);
        Assert.That((string?)(await client.ReadAsync(question))["ddl"], Is.EqualTo(ddl));
    }

    [Test]
    public async Task Keys_are_paged_and_bytes_that_are_not_text_are_shown_in_hexadecimal()
    {
        WriteBatch batch = new();
        for (int i = 0; i < 60; i++)
            batch.Put(System.Text.Encoding.UTF8.GetBytes($"k/{i:00}"), new byte[] { 0, 255 });
        await _node.WriteAsync(batch.Put("other"u8.ToArray(), "text"u8.ToArray()));
        await using ConsoleHost host = await ConsoleHost.StartAsync(_node, new ShardForgeConsoleOptions { ShowData = true });
        using ConsoleClient client = new(host.Root);
        JsonNode first = await client.ReadAsync("keys?prefix=k/"), second = await client.ReadAsync($"keys?prefix=k/&from={first["next"]}");
        Assert.That(first["rows"]!.AsArray().Concat(second["rows"]!.AsArray()).Select(static row => $"{row!["key"]} {row["value"]}"),
            Is.EqualTo(Enumerable.Range(0, 60).Select(static i => $"k/{i:00} \\x00ff")));
        Assert.That(second["next"], Is.Null);
        Assert.That(await client.Http.GetStringAsync("api/keys?from=xyz"), Does.StartWith("{\"error\":"));
    }
}
