using ShardForge.Node;
using ShardForge.Sql;
using ShardForge.Sql.Session;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>A repeated single-row INSERT takes a fast path, which must behave exactly like the general path.</summary>
/// <param name="keepsCommand">Whether the command object is reused, which is faster still than a new command with the same text.</param>
[Parallelizable(ParallelScope.All)]
[TestFixture(false), TestFixture(true)]
[Spread]
public sealed class AutocommitInsertTests(bool keepsCommand)
{
    private const string Table = "create table t (id int primary key, code int unique check (code >= 0))";

    [Category("Slow")]
    [TestCase("select", 1, 9, "23505")]
    [TestCase("select", 9, 1, "23505")]
    [TestCase("select", 9, -1, "23514")]
    [TestCase("select", 9, null, "done")]
    [TestCase("select", null, 9, "23502")]
    [TestCase("alter table t add check (id < 9)", 9, 9, "23514")]
    [TestCase("create table p (id int primary key); insert into p values (1), (2); alter table t add foreign key (id) references p", 9, 9, "23503")]
    [TestCase("drop table t", 9, 9, "42P01")]
    [TestCase("truncate t", 1, 1, "done")]
    [TestCase("set default_transaction_read_only = on", 9, 9, "25006")]
    [TestCase("create role guest; set role guest", 9, 9, "42501")]
    [TestCase("create schema s; set search_path = s", 9, 9, "42P01")]
    public async Task A_repeated_insert_gets_the_same_checks_as_its_first_execution(string before, int? id, int? code, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync(Table);
        Func<object?, object?, Task> insert = await WarmAsync(connection);
        await connection.RunAsync(before);

        Assert.That(await insert(id, code).StateAsync(), Is.EqualTo(state));
        await node.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task A_repeated_insert_inside_a_transaction_is_part_of_that_transaction()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync(Table);
        Func<object?, object?, Task> insert = await WarmAsync(connection);
        await connection.RunAsync("begin");
        await insert(3, 3);
        await connection.RunAsync("rollback");

        Assert.That(await node.RunAsync("select id from t order by 1"), Is.EqualTo("1 2"));
    }

    [Test]
    public async Task Each_autocommit_insert_has_its_own_timestamp_and_transaction_id()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("create table t (id int primary key, at timestamptz)");
        await using ShardForgeCommand insert = new("insert into t values (@id, @at)", connection);
        insert.Parameters.AddWithValue("id", 0);
        insert.Parameters.AddWithValue("at", "now");
        for (int i = 0; i < 5; i++)
        {
            insert.Parameters[0].Value = i;
            await insert.ExecuteNonQueryAsync();
        }

        Assert.That(await connection.RunAsync("select count(distinct at), count(distinct xmin::text) from t"), Is.EqualTo("5|5"));
    }

    [Test]
    public async Task An_autocommit_insert_empties_an_on_commit_delete_rows_table()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("create temp table t (id int primary key, code int) on commit delete rows");
        await WarmAsync(connection);

        Assert.That(await connection.RunAsync("select count(*) from t"), Is.EqualTo("0"));
    }

    [Test]
    public async Task An_autocommit_insert_waits_for_a_transaction_that_has_locked_its_key_or_its_table(
        [Values("insert into t values (3, 30)", "truncate t; insert into t values (3, 30)")] string change)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync(Table);
        Func<object?, object?, Task> insert = await WarmAsync(connection);
        await using ShardForgeConnection other = await node.OpenAsync($"begin; {change}");
        Task<string> waiting = insert(3, 3).StateAsync();
        await node.PutAsync("behind", "it in the log");
        await other.RunAsync("commit");

        Assert.That(await waiting, Is.EqualTo("23505"));
    }

    [Test]
    public async Task An_index_created_while_an_autocommit_insert_builds_its_row_contains_that_row()
    {
        InterruptingTime time = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, TimeProvider = time });
        await using ShardForgeConnection connection = await node.OpenAsync(Table);
        Func<object?, object?, Task> insert = await WarmAsync(connection);
        await using ShardForgeConnection other = await node.Sql.OpenConnectionAsync();
        await connection.RunAsync("set lock_timeout = '1h'");
        Task? change = null;
        await Task.Factory.StartNew(() =>
        {
            InterruptingTime.Next = () =>
            {
                change = Task.Run(() => other.RunAsync("create unique index on t ((id / 10)) where id > 9"));
                Task.Run(() => SqlCalls.UntilAsync(async () => change.IsCompleted
                    || await node.RunAsync("select count(*) from pg_locks where not granted") == "1", "the index or its wait")).Wait();
            };
            return insert(10, 10);
        }, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default).Unwrap();

        await change!;
        Assert.That(await insert(11, 11).StateAsync(), Is.EqualTo("23505"));
    }

    [Test]
    public async Task One_of_many_concurrent_inserts_of_a_unique_value_succeeds_while_indexes_are_built()
    {
        const int Sessions = 4;
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        node.Hurry();
        await node.RunAsync(Table);
        Task changes = Task.Run(async () =>
        {
            for (int i = 0; i < 4; i++)
                await node.RunAsync($"create index on t ((id + {i}))");
        });
        List<string>[] states = await Task.WhenAll(Enumerable.Range(0, Sessions).Select(session => Task.Run(async () =>
        {
            await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
            Func<object?, object?, Task> insert = Prepare(connection);
            List<string> own = [];
            for (int code = 0; code < 100 || !changes.IsCompleted; code++)
                own.Add(await insert((code * Sessions) + session, code).StateAsync());
            return own;
        })));
        await changes;

        int codes = states.Max(static own => own.Count);
        Assert.That(states.SelectMany(static own => own).Where(static state => state != "23505"), Has.Exactly(codes).Items.And.All.EqualTo("done"));
        Assert.That(await node.RunAsync("select count(*), count(distinct code) from t"), Is.EqualTo($"{codes}|{codes}"));
        await node.AssertIndexesAgreeAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task A_failed_fsync_leaves_the_outcome_of_an_autocommit_insert_unknown()
    {
        FaultyFileSystem files = new();
        ShardForgeConfig config = new() { DataDirectory = "/data", ShardCount = 2 };
        NodeEnvironment environment = new() { FileSystem = files, DiskReserveBytes = 0 };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config, environment, CancellationToken.None);
        await using ShardForgeConnection connection = await node.OpenAsync($"{Table}; set transaction_timeout = '5s'");
        Func<object?, object?, Task> insert = await WarmAsync(connection);
        await connection.RunAsync("set transaction_timeout = '300ms'");
        using ManualResetEventSlim mayFail = new();
        files.BeforeOperation = operation => mayFail.Wait(operation.Kind == FileOperationKind.Write ? Timeout.Infinite : 0);
        Task<string> state = insert(3, 3).StateAsync();
        files.FailWhen(static operation => operation.Kind == FileOperationKind.Flush && operation.Path.EndsWith(".seg", StringComparison.Ordinal));
        files.BeforeOperation = null;
        mayFail.Set();

        Assert.That(await state, Is.EqualTo("40003"));
    }

    private async Task<Func<object?, object?, Task>> WarmAsync(ShardForgeConnection connection)
    {
        Func<object?, object?, Task> insert = Prepare(connection);
        await insert(1, 1);
        await insert(2, 2);
        return insert;
    }

    private Func<object?, object?, Task> Prepare(ShardForgeConnection connection)
    {
        ShardForgeCommand? command = null;
        return async (id, code) =>
        {
            if (command is null || !keepsCommand)
                command = new ShardForgeCommand("insert into t values (@id, @code)", connection);
            command.Parameters.Clear();
            command.Parameters.AddWithValue("id", id).DbType = System.Data.DbType.Int32;
            command.Parameters.AddWithValue("code", code).DbType = System.Data.DbType.Int32;
            Assert.That(await command.ExecuteNonQueryAsync(), Is.EqualTo(1));
        };
    }

    /// <summary>
    /// A clock that runs a hook in the middle of a statement. After a settings change, a statement reads the time just after it has read
    /// the catalog.
    /// </summary>
    private sealed class InterruptingTime : TimeProvider
    {
        [field: ThreadStatic]
        public static Action? Next { get; set; }

        public override DateTimeOffset GetUtcNow()
        {
            if (Next is { } action && Environment.StackTrace.Contains(nameof(SessionContexts), StringComparison.Ordinal))
            {
                Next = null;
                action();
            }

            return base.GetUtcNow();
        }
    }
}
