using System.Data.Common;
using System.Net;
using System.Text.RegularExpressions;
using System.Transactions;
using Npgsql;
using Npgsql.Replication;
using Npgsql.Replication.PgOutput;
using ShardForge.Sql;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Security;

/// <summary>The audit log says who tried to log in, and who changed what.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class AuditLogTests : IDisposable
{
    private const string Secret = "hunter2";

    // Otherwise Npgsql repeats a refused login.
    private const string Once = "SSL Mode=Disable;GSS Encryption Mode=Disable";

    private readonly AuditRecorder _log = new();

    public void Dispose() => _log.Dispose();

    [TearDown]
    public void No_line_has_a_secret_or_a_line_break() =>
        Assert.That(_log.Lines, Has.None.Contains(Secret).And.None.Matches<string>(static line => line!.ReplaceLineEndings("") != line));

    [Category("Slow")]
    [Test]
    public async Task Refused_logins_are_logged_with_their_cause_and_address()
    {
        await using ShardForgeCluster db = await OpenAsync(trustsLocal: false);
        await db.RunAsync($"create role ann login password '{Secret}'; create role bob password '{Secret}'; create role cy login");
        await db.RunAsync("create database closed");
        await db.RunAsync("revoke connect on database closed from public");

        foreach (string settings in (string[])["Username=ann;Password=wrong", "Username=nobody", "Username=cy", "Username=bob",
            "Username=ann;Database=closed", "Username=ann;Options=-c log_statement=none", $"Username=ann;Options=-c work_mem={Secret}"])
            Assert.That(await StateAsync(db.ConnectAsync($"{Once};Password={Secret};{settings}")), Is.Not.Null, settings);
        await (await db.ConnectAsync($"Username=ann;Password={Secret}")).DisposeAsync();

        Assert.That(_log.Show("login connect", "Outcome Login Database Text"), Is.EqualTo((string[])
        [
            "28P01|ann|postgres|password authentication failed for user \"ann\": the password does not match",
            "28P01|nobody|postgres|password authentication failed for user \"nobody\": the role does not exist",
            "28P01|cy|postgres|password authentication failed for user \"cy\": the role has no password, or an expired one",
            "28000|bob|postgres|role \"bob\" is not permitted to log in",
            "42501|ann|closed|permission denied for database \"closed\"",
            "42501|ann|postgres|permission denied to set parameter \"log_statement\"",
            "22023|ann|postgres|invalid startup parameter or message",
        ]));
        Assert.That(_log.Show("login", "Client"), Is.All.Match(@"^127\.0\.0\.1:\d+$"));
    }

    [Test]
    public async Task A_refused_privilege_is_logged_once_with_both_roles([Values] bool isOnWire)
    {
        await using ShardForgeCluster db = await OpenAsync();
        await db.RunAsync("""
            create role ann; create table pay (n int); create table own (n int); grant all on own to ann;
            create function spy() returns trigger language plpgsql as $$ begin perform from pay; return null; end $$;
            create constraint trigger late after insert on own initially deferred for each row execute function spy()
            """);
        await using DbConnection session = isOnWire ? await db.ConnectAsync() : await db.Sql.OpenConnectionAsync();

        Assert.That(await StateAsync(session.AskAsync("set role ann; select n from pay")), Is.EqualTo("42501"));
        Assert.That(await StateAsync(session.AskAsync("set role ann; insert into own values (1)")), Is.EqualTo("42501"));
        Assert.That(await StateAsync(session.AskAsync("select 1 / 0")), Is.EqualTo("22012"));

        string[] refused = _log.Show("privilege", "Outcome Login Role Text");
        Assert.That(refused, Has.Length.EqualTo(2));
        Assert.That(refused[0], Is.EqualTo("42501|shardforge|ann|permission denied for table pay; statement: select n from pay"));
        Assert.That(refused[1], Is.EqualTo("42501|shardforge|ann|permission denied for table pay"));
        Assert.That(_log.Show("statement commit connect disconnect", "Text"), Is.Empty);
    }

    [Category("Slow")]
    [Test]
    public async Task A_flood_of_refusals_is_counted_and_hides_no_other_kind()
    {
        await using (ShardForgeCluster db = await OpenAsync())
        {
            await db.RunAsync("create role ann login; create table pay (n int)");
            await using NpgsqlConnection ann = await db.ConnectAsync("Username=ann");
            for (int i = 0; i < 200; i++)
            {
                await StateAsync(ann.AskAsync("table pay"));
                await StateAsync(db.ConnectAsync($"{Once};Username=guess{i}"));
            }

            await TestData.UntilAsync(() => _log.Show("login", "Count").Any(static count => count.Length > 0), "the count");
        }

        foreach (string action in (string[])["login", "privilege"])
        {
            string[] counts = _log.Show(action, "Count");
            Assert.That(counts.Sum(static count => count.Length == 0 ? 1 : int.Parse(count)), Is.EqualTo(200), action);
            Assert.That(counts, Has.Length.LessThan(150), action);
        }
    }

    [Test]
    public async Task Ddl_is_logged_with_its_commit_and_not_if_it_is_rolled_back()
    {
        await using ShardForgeCluster db = await OpenAsync();
        await using ShardForgeConnection session = await db.OpenAsync($"create role ann password '{Secret}' /* was {Secret} */");
        await session.RunAsync("begin; create table gone (n int); rollback");
        await session.RunAsync(
            "begin; create table a (n int); savepoint s; drop table a; rollback to s; do $$ begin grant all on a to ann; end $$; commit");
        await session.RunAsync("create temp table scratch (n int)");

        Assert.That(_log.Show("ddl", "Outcome Login Client Text"), Is.EqualTo((string[])
        [
            "ok|shardforge|in process|create role ann password '***'", "ok|shardforge|in process|create table a (n int)",
            "ok|shardforge|in process|grant all on a to ann",
        ]));
        Assert.That(_log.Show("ddl", "CommitTimestamp"), Is.EquivalentTo(
            (await db.Admin.GetEventsAsync()).Items.Where(static each => each.Kind == "ddl")
                .Select(static each => $"{each.CommitTimestamp}")));
    }

    // The letters are what PostgreSQL 18 logs at each level.
    [TestCase("none", "")]
    [TestCase("ddl", "acs")]
    [TestCase("mod", "acdghiklmps")]
    [TestCase("all", "abcdefghijklmnopqrs")]
    public async Task Log_statement_has_the_classes_of_PostgreSQL(string level, string expected)
    {
        await using ShardForgeCluster db = await OpenAsync();
        await using ShardForgeConnection session = await db.OpenAsync($"set log_statement = '{level}'");
        string[] statements =
        [
            "create table t (n int)", "select 1", "select * into u from t", "insert into t values (1)", "explain delete from t",
            "show work_mem", "explain analyze delete from t", "prepare w as update t set n = 2", "execute w", "prepare r as table t",
            "explain analyze execute w", "truncate t", "delete from t", "execute r", "do $$ begin null; end $$",
            "merge into t using u on false when not matched then do nothing", "analyze t", "reindex table t", "comment on table t is null",
        ];
        for (int i = 0; i < statements.Length; i++)
            await session.RunAsync($"/*{(char)('a' + i)}*/ {statements[i]}");

        Assert.That(string.Concat(_log.Statements.Select(static text => text[2])), Is.EqualTo(expected));
        Assert.That(await StateAsync(session.RunAsync("set log_statement = 'some'")), Is.EqualTo("22023"));
    }

    [Test]
    public async Task No_fast_path_or_batch_skips_the_log([Values("in process", "wire", "socket")] string way, [Values] bool isOfCluster)
    {
        const int Rounds = 40;
        await using ShardForgeCluster db = await OpenAsync();
        await db.RunAsync("create table t (id int primary key, n int)");
        if (isOfCluster)
        {
            await db.Settings.SetAsync(ClusterSetting.LogStatement, "all");
            await SqlCalls.UntilAsync(async () => await db.RunAsync("select 1") == "1" && _log.Statements.Length > 0, "the setting");
        }
        else
        {
            await db.RunAsync("alter role all set log_statement = 'all'");
        }

        await using DbConnection session = way == "wire" ? await db.ConnectAsync()
            : way == "socket" ? new NpgsqlConnection($"{db.ConnectionString};Pooling=false") : db.Sql.CreateConnection();
        if (way != "wire")
            await session.OpenAsync();
        await using DbCommand read = session.CreateCommand();
        read.CommandText = "select n from t where id = $1";
        read.Parameters.Add(read.CreateParameter());
        read.Parameters[0].Value = 0;
        await read.PrepareAsync();
        _log.Clear();

        List<string> sent = [];
        for (int i = 0; i < Rounds; i++)
        {
            await session.AskAsync($"insert into t values ({i}, 0)");
            await read.ExecuteScalarAsync();
            await using DbTransaction transaction = await session.BeginTransactionAsync();
            await read.ExecuteScalarAsync();
            await using DbBatch batch = session.CreateBatch();
            foreach (string text in (string[])["update t set n = n + 1 where id = 0", "select 1"])
            {
                batch.BatchCommands.Add(batch.CreateBatchCommand());
                batch.BatchCommands[^1].CommandText = text;
            }

            await batch.ExecuteNonQueryAsync();
            await (i % 2 == 0 ? transaction.CommitAsync() : transaction.RollbackAsync());
            sent.AddRange($"insert into t values ({i}, 0)", read.CommandText, "BEGIN", read.CommandText,
                "update t set n = n + 1 where id = 0", "select 1", i % 2 == 0 ? "COMMIT" : "ROLLBACK");
        }

        Assert.That(_log.Statements.Select(static text => text.StartsWith("BEGIN", StringComparison.Ordinal) ? "BEGIN" : text),
            Is.EqualTo(sent));
        Assert.That(_log.Show("commit", "Outcome CommitTimestamp"),
            Has.Length.EqualTo(Rounds * 3 / 2).And.Unique.And.All.Match(@"^ok\|[1-9]"));
    }

    [Test]
    public async Task A_statement_is_logged_before_it_ends_and_then_its_failure_or_commit()
    {
        await using ShardForgeCluster db = await OpenAsync();
        await db.RunAsync("create table t (n int primary key); alter role all set log_statement = 'mod'");
        await using ShardForgeConnection session = await db.Sql.OpenConnectionAsync();
        await using ShardForgeCommand hanging = new("insert into t select 1 from pg_sleep(600)", session);
        _log.Clear();

        Task<string?> running = StateAsync(hanging.ExecuteNonQueryAsync());
        await TestData.UntilAsync(() => _log.Statements.Length == 1, "the start");
        hanging.Cancel();
        await running;
        using (TransactionScope scope = new(TransactionScopeAsyncFlowOption.Enabled))
        {
            await using (ShardForgeConnection enlisted = await db.Sql.OpenConnectionAsync())
            {
                enlisted.EnlistTransaction(Transaction.Current);
                await enlisted.RunAsync("with w as (insert into t values (2)) select 1");
            }

            scope.Complete();
        }

        Assert.That(_log.Show("statement commit", "Action Outcome Text"), Is.EqualTo((string[])
        [
            $"statement|started|{hanging.CommandText}", "statement|57014|INSERT t",
            "statement|started|with w as (insert into t values (2)) select 1", "commit|ok|",
        ]));
    }

    [Test]
    public async Task The_settings_of_a_role_and_a_database_apply_and_the_role_cannot_escape_them()
    {
        await using ShardForgeCluster db = await OpenAsync();
        await db.RunAsync("create role ann login; create role bob login");
        await db.RunAsync("create database shop owner ann");
        await db.RunAsync("""
            alter database shop set log_connections = on; alter database shop set log_statement = 'all';
            alter role bob set log_statement = 'none'; alter role ann set log_disconnections = on
            """);
        await using (NpgsqlConnection bob = await db.ConnectAsync("Username=bob;Database=shop;Application Name=till"))
            await bob.AskAsync("select 'bob'");
        await using (NpgsqlConnection ann = await db.ConnectAsync("Username=ann;Database=shop"))
        {
            foreach (string text in (string[])["set log_statement = 'none'", "select set_config('log_statement', 'none', false)",
                "alter role ann set log_statement = 'none'", "alter database shop reset log_connections", "set log_disconnections = off"])
                Assert.That(await StateAsync(ann.AskAsync(text)), Is.EqualTo("42501"), text);
            foreach (string text in (string[])["alter database shop reset all", "alter role ann reset all", "discard all", "select 'ann'"])
                await ann.AskAsync(text);
        }

        await TestData.UntilAsync(() => _log.Show("disconnect", "Login").Length > 0, "the disconnection");
        await using ShardForgeConnection inProcess = await db.Sql.ForDatabase("shop").OpenConnectionAsync();
        Assert.That(await StateAsync(inProcess.RunAsync("set log_connections = off")), Is.EqualTo("55P02"));
        Assert.That(_log.Statements, Has.One.EqualTo("select 'ann'").And.None.EqualTo("select 'bob'"));
        Assert.That(_log.Show("connect disconnect", "Action Login Database"),
            Is.EqualTo((string[])["connect|bob|shop", "connect|ann|shop", "disconnect|ann|shop", "connect|shardforge|shop"]));
        Assert.That(_log.Show("connect", "Text")[0], Is.EqualTo("application_name=till"));
    }

    [Test]
    public async Task No_password_or_key_is_logged_and_no_text_forges_a_line_or_a_field()
    {
        await using ShardForgeCluster db = await OpenAsync();
        await using ShardForgeConnection session = await db.OpenAsync(
            "create extension pgcrypto; set log_statement = 'all'; set log_min_duration_statement = 0; set log_parameter_max_length = -1");
        foreach (string text in (string[])
        [
            $"create role ann password '{Secret}' -- not {Secret}", $"alter role ann password $x${Secret}$x$",
            $"do $$ begin execute 'alter role ann password ''{Secret}'''; end $$", $"alter role ann password {Secret}",
            $"select pgp_sym_encrypt('text', '{Secret}'), hmac('a', '{Secret}', 'md5')", "prepare p (text) as select crypt($1, 'ab')",
            $"execute p('{Secret}')", $"set role ann; alter role shardforge password '{Secret}'",
            "select 'a\r\nb\u2028c\u0085d\u001b[2J\u202e\\n'", $"/*{new string(' ', 20_000)}*/ select 'the end'",
        ])
            await StateAsync(session.RunAsync(text));
        await using ShardForgeCommand command = new("select crypt($1, gen_salt('md5'))", session);
        command.Parameters.Add(new ShardForgeParameter { Value = Secret });
        await command.ExecuteScalarAsync();
        await StateAsync(db.ConnectAsync($"{Once};Username='x\", role \"root\nNode n1: connect ok'"));

        Assert.That(_log.Statements, Has.One.EqualTo(@"select 'a\r\nb\u2028c\u0085d\u001b[2J\u202e\\n'"));
        Assert.That(_log.Show("statement", "Outcome Text"), Has.One.StartsWith("continued|").And.EndsWith("select 'the end'"));
        Assert.That(_log.Show("login", "Login"), Is.EqualTo((string[])[@"x\"", role \""root\nNode n1: connect ok"]));
        Assert.That(_log.Show("privilege", "Text"), Has.One.EndsWith("password '***'"));
    }

    [Category("Slow")]
    [Test]
    public async Task Commands_are_logged_with_the_user_or_the_certificate_that_gave_them()
    {
        using TempFolder folder = new();
        string made = await ToolRun.ReadAsync("certificates", folder, "n1", "--admin", "ada", "--admin", "eve");
        string thumbprint = Regex.Match(made, "[0-9A-F]{64}", RegexOptions.None, Connections.Patience).Value, data = $"{folder.Path}/data";
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new()
        {
            DataDirectory = data,
            ListenEndPoint = new(IPAddress.Loopback, 0),
            ShardCount = 1,
            LoggerFactory = _log,
            PeerTls = new()
            {
                CertificateFile = $"{folder.Path}/n1.pem",
                KeyFile = $"{folder.Path}/n1.key",
                TrustedRootsFile = $"{folder.Path}/authority.pem",
                AdminCertificates = () => [thumbprint],
            },
        });

        await ToolRun.ReadAsync("status", "--data", data);
        await ToolRun.ReadAsync("put", Secret, Secret, "--data", data);
        await ToolRun.ReadAsync(["settings", "set", "history.window", "01:00:00", .. As("ada")]);
        await ToolRun.CallAsync($"create table t (word text); insert into t values ('{Secret}');", ["sql", .. As("ada")]);
        await ToolRun.CallAsync(["compact", .. As("eve")]);
        await db.Admin.RecordActionAsync("Asked to tidy up.", "grace");
        await db.Admin.SplitShardAsync(1, dryRun: true);
        Assert.That(() => db.Admin.RemoveNodeAsync("n9"), Throws.InvalidOperationException);

        string user = Environment.UserName, ada = $"CN=ada (SHA-256 {thumbprint})";
        Assert.That(_log.Show("command setting action", "Action Outcome Login Text"), Is.EqualTo((string[])
        [
            $"command|started|{user}|Write writes=1", $"command|ok|{user}|Write writes=1",
            $"command|started|{ada}|SetSetting name=history.window value=01:00:00", $"setting|ok|{ada}|history.window = 01:00:00",
            $"command|ok|{ada}|SetSetting name=history.window value=01:00:00", "action|ok||Asked to tidy up.",
            "command|started||RemoveNode node=n9", "command|InvalidOperationException||RemoveNode node=n9",
        ]));
        Assert.That(_log.Show("action", "Role"), Is.EqualTo((string[])["grace"]));
        Assert.That(_log.Statements, Is.SupersetOf((string[])["create table t (word text)", "insert into t values ($1)"]));
        Assert.That(_log.Show("statement ddl commit", "Client"), Is.All.StartsWith($"{ada} at 127.0.0.1:"));
        await TestData.UntilAsync(() => _log.Show("peer", "Text").Any(static text => text.Contains("CN=eve")), "the refusal");

        string[] As(string name) => ["--node", $"{db.ListenEndPoint}", "--certificate", $"{folder.Path}/{name}.pem",
            "--key-file", $"{folder.Path}/{name}.key", "--trust", $"{folder.Path}/authority.pem"];
    }

    [Category("Slow")]
    [Test]
    public async Task Slots_are_logged_when_they_are_created_streamed_advanced_and_dropped()
    {
        await using ShardForgeCluster db = await OpenAsync();
        await db.RunAsync("create role ann login replication; create table t (n int primary key); create publication p for all tables");
        await db.RunAsync("select pg_create_logical_replication_slot('a', 'pgoutput')");
        await db.RunAsync("select pg_replication_slot_advance('a', pg_current_wal_lsn())");
        await using (LogicalReplicationConnection consumer = new($"Host={db.PostgresEndPoint};Username=ann;Database=postgres"))
        {
            await consumer.Open();
            PgOutputReplicationSlot slot = await consumer.CreatePgOutputReplicationSlot("b", temporarySlot: true);
            await db.RunAsync("insert into t values (1)");
            await consumer.StartReplication(slot, new PgOutputReplicationOptions("p", PgOutputProtocolVersion.V1), default).FirstAsync();
        }

        await TestData.UntilAsync(() => _log.Show("slot", "Text").Contains("drop b"), "the end of the temporary slot");
        await db.RunAsync("select pg_drop_replication_slot('a')");
        Assert.That(_log.Show("slot", "Login Text"), Is.EqualTo((string[])
        [
            "shardforge|create a", "shardforge|advance a", "ann|create b", "ann|stream b, publications p", "ann|drop b",
            "shardforge|drop a",
        ]));
    }

    private static Task<string?> StateAsync(Task work) => Connections.StateAsync(work);

    private Task<ShardForgeCluster> OpenAsync(bool trustsLocal = true) => ShardForgeCluster.OpenAsync(new()
    {
        Durable = false,
        ShardCount = 1,
        LoggerFactory = _log,
        Postgres = new() { EndPoint = new(IPAddress.Loopback, 0), TrustLocal = trustsLocal, AdministratorPassword = Secret },
    });
}
