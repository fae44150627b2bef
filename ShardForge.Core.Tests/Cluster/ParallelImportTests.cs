using System.Text;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Sql.Execution.SqlAnswers;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests that large transactions and statements wait for memory and for full queues, and do not fail.</summary>
public sealed class ParallelImportTests
{
    private const int MiB = 1024 * 1024, Imports = 16, Rows = 1_000;

    // Transactions get 14 MiB of this, and statements 11.
    private static readonly ShardForgeConfig s_small =
        new() { Durable = false, ShardCount = 1, OperationTimeout = TimeSpan.FromMinutes(2), MemoryBytes = 64 * MiB };

    private static readonly TransactionOptions s_patient = new() { Timeout = TimeSpan.FromMinutes(5) };

    [Category("Slow")]
    [Test]
    public async Task Open_transactions_that_together_exceed_their_share_all_commit()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small with { DataDirectory = folder });
        await node.RunAsync("create table t (id int primary key, s text); create table u (like t including all)");
        string text = new('x', 1_000);
        static IEnumerable<int> IdsOf(int import) => Enumerable.Range(import * Rows, Rows);
        static string Own(int import) => $"id between {import * Rows} and {(import * Rows) + Rows - 1}";

        await InOpenTransactionsAsync(node, async (session, import) => $"{await session.CopyFromAsync("copy t from stdin",
            new MemoryStream(Encoding.UTF8.GetBytes(string.Concat(IdsOf(import).Select(id => $"{id}\t{text}\n")))))} rows");
        foreach (Func<int, string> statement in (Func<int, string>[])
        [
            static import => $"insert into u select * from t where {Own(import)}",
            static import => $"update t set s = s || 'y' where {Own(import)}",
            static import => $"merge into u using t on t.id = u.id and t.{Own(import)} when matched then update set s = t.s",
            static import => $"delete from u where {Own(import)}",
            import => $"insert into u values {string.Join(',', IdsOf(import).Select(id => $"({id}, '{text}')"))}",
        ])
        {
            await InOpenTransactionsAsync(node, (session, import) => AnswerAsync(session, statement(import)));
        }

        await InOpenTransactionsAsync(node, static async (session, import) =>
        {
            await AnswerAsync(session, $"create temp table n{import} (id int primary key, s text)");
            return await AnswerAsync(session, $"insert into n{import} select * from t where {Own(import)}");
        });

        await using ShardForgeConnection reader = await node.Sql.OpenConnectionAsync();
        Assert.That(await AnswerAsync(reader, "select count(*) from t join u using (id) where t.s = u.s || 'y'"),
            Does.EndWith($"\n{Imports * Rows}"));
        Assert.That(node.Node.Transactions.Memory.Bytes, Is.Zero);
    }

    [Category("Slow")]
    [Test]
    public async Task Large_updates_of_the_same_rows_take_turns()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small);
        await node.RunAsync("create table t (id int primary key, n int, s text)");
        await node.RunAsync("insert into t select i, 0, repeat('x', 500) from generate_series(1, 3000) i");
        string[] answers = await Task.WhenAll(Enumerable.Range(0, 8).Select(_ => Task.Run(async () =>
        {
            await using ShardForgeConnection session = await node.Sql.OpenConnectionAsync();
            return await AnswerAsync(session, "begin; update t set n = n + 1; commit");
        })));
        Assert.That(answers, Is.All.EqualTo("3000 rows"));
        await using ShardForgeConnection reader = await node.Sql.OpenConnectionAsync();
        Assert.That(await AnswerAsync(reader, "select count(*) from t where n = 8"), Does.EndWith("\n3000"));
    }

    [Category("Slow")]
    [Test]
    public async Task Key_value_transactions_wait_for_memory()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small);
        await Task.WhenAll(Enumerable.Range(0, Imports).Select(import => Task.Run(async () =>
        {
            await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(s_patient);
            for (int i = 0; i < 50; i++)
            {
                await transaction.PutAsync(TestData.Bytes($"{import}/{i}"), new byte[import == 0 ? 100_000 : 40_000]);
                await Task.Yield();
            }

            await transaction.CommitAsync();
        })));
        Assert.That(await node.ScanAsync(KeyRange.All).CountAsync(), Is.EqualTo(Imports * 50));
        Assert.That(node.Node.Transactions.Memory.Bytes, Is.Zero);
    }

    [Test]
    public async Task A_wait_for_memory_ends_with_its_token_and_leaves_no_write()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small);
        await node.RunAsync("create table t (id int primary key, s text)");
        await using ShardForgeTransaction holder = await node.BeginTransactionAsync(s_patient);
        await using ShardForgeTransaction waiter = await node.BeginTransactionAsync(s_patient);
        await using ShardForgeConnection session = await node.Sql.OpenConnectionAsync();
        await holder.PutAsync("a"u8.ToArray(), new byte[4 * MiB]);
        using CancellationTokenSource done = new();
        Task writing = Task.Run(async () =>
        {
            for (; !done.IsCancellationRequested; await Task.Delay(1))
                await holder.PutAsync("b"u8.ToArray(), new byte[1]);
        });

        using CancellationTokenSource cancelling = new();
        ValueTask waiting = waiter.PutAsync("c"u8.ToArray(), new byte[MiB], cancellationToken: cancelling.Token);
        await cancelling.CancelAsync();
        await Assert.CatchAsync<OperationCanceledException>(waiting.AsTask);
        Assert.That(await waiter.GetAsync("c"u8.ToArray()), Is.Null);
        await AnswerAsync(session, "set statement_timeout = 50");
        Assert.That(await AnswerAsync(session, "insert into t select i, repeat('x', 1000) from generate_series(1, 500) i"),
            Is.EqualTo("ERROR 57014"));

        // Writes that are started together keep their order.
        Task first = waiter.PutAsync("d"u8.ToArray(), new byte[MiB]).AsTask();
        Task second = waiter.PutAsync("d"u8.ToArray(), new byte[2]).AsTask();
        await done.CancelAsync();
        await writing;
        await holder.CommitAsync();
        await Task.WhenAll(first, second);
        await waiter.CommitAsync();
        Assert.That(await node.GetAsync("d"u8.ToArray()), Has.Length.EqualTo(2));
        Assert.That(node.Node.Transactions.Memory.Bytes, Is.Zero);
    }

    [Category("Slow")]
    [TestCase(1)]
    [TestCase(3)]
    public async Task Large_commits_wait_at_a_full_queue(int nodes)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Nodes = nodes,
            ShardCount = 1,
            ElectionTimeout = TimeSpan.FromSeconds(2),
            OperationTimeout = SqlCalls.Limit,
            Limits = new() { ProposalBytesMax = MiB },
        });
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        await cluster[0].RunAsync("create table t (id int primary key, s text)");
        ShardForgeConnection[] sessions = await Task.WhenAll(Enumerable.Range(0, 2 * Imports).Select(async import =>
        {
            ShardForgeConnection session = await cluster[import % nodes].Sql.OpenConnectionAsync();
            Assert.That(await AnswerAsync(session,
                $"begin; insert into t select {import * Rows} + i, repeat('x', 1000) from generate_series(1, 600) i"),
                Is.EqualTo("600 rows"));
            return session;
        }));
        Assert.That(await Task.WhenAll(sessions.Select(static session => AnswerAsync(session, "commit"))), Is.All.EqualTo("done"));
        Array.ForEach(sessions, static session => session.Dispose());
    }

    [Category("Slow")]
    [Test]
    public async Task The_buffers_of_scans_count_and_shrink_when_many_statements_run()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small with { DataDirectory = folder });
        await node.RunAsync("create table t (id int primary key, s text)");
        await node.RunAsync("insert into t select i, repeat(md5(i::text), 20) from generate_series(1, 4000) i");
        ShardForgeConnection[] sessions =
            await Task.WhenAll(Enumerable.Range(0, 4 * Imports).Select(async _ => await node.Sql.OpenConnectionAsync()));
        foreach (ShardForgeConnection session in sessions)
        {
            await AnswerAsync(session, "begin; declare c cursor for select id, s from t order by s");
            Assert.That(await AnswerAsync(session, "fetch 1 from c"), Does.Not.StartWith("ERROR"));
        }

        async Task<long> CountAsync() => (await node.Admin.GetStatusAsync()).Nodes[0].Statistics!.Memory
            .Single(static part => part.Name == "statements").Bytes;
        Assert.That(await CountAsync(), Is.InRange(sessions.Length * 128L * 1024, sessions.Length * 768L * 1024));
        foreach (ShardForgeConnection session in sessions)
            await session.DisposeAsync();
        await SqlCalls.UntilAsync(async () => await CountAsync() == 0, "the buffers to be returned");
    }

    // No transaction commits before all have written their rows.
    private static async Task InOpenTransactionsAsync(ShardForgeCluster node, Func<ShardForgeConnection, int, Task<string>> write)
    {
        ShardForgeConnection[] sessions = await Task.WhenAll(Enumerable.Range(0, Imports).Select(import => Task.Run(async () =>
        {
            ShardForgeConnection session = await node.Sql.OpenConnectionAsync();
            await AnswerAsync(session, "begin");
            Assert.That(await write(session, import), Is.EqualTo($"{Rows} rows"));
            return session;
        })));
        Assert.That(node.Node.Transactions.Memory.Bytes, Is.AtMost(node.Node.Transactions.Memory.BytesMax));
        Assert.That(await Task.WhenAll(sessions.Select(static session => AnswerAsync(session, "commit"))), Is.All.EqualTo("done"));
        Array.ForEach(sessions, static session => session.Dispose());
    }
}
