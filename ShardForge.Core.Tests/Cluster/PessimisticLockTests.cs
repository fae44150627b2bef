using System.Buffers.Binary;
using Microsoft.Extensions.Time.Testing;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>
/// Tests pessimistic locks (R20): exclusion, queue order, the value that a locking read returns, deadlock detection and the expiry of a
/// dead owner's locks.
/// </summary>
[Parallelizable(ParallelScope.All)]
[TestFixture(false), TestFixture(true)]
public sealed class PessimisticLockTests(bool takesLocks)
{
    private const int ShardCount = 8;

    private async Task<ShardForgeCluster> OpenAsync(Limits? limits = null) =>
        (await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = ShardCount, Limits = limits ?? Limits.Default })).WithLocks(takesLocks);

    [Test]
    public async Task R20_No_other_transaction_writes_a_locked_key_until_its_holder_ends([Values] bool commits)
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.PutAsync(Bytes("k"), Number(1));
        await using ShardForgeTransaction holder = await node.BeginTransactionAsync(), waiter = await node.BeginTransactionAsync(),
            optimist = await node.BeginTransactionAsync();
        Assert.That(await holder.GetForUpdateAsync(Bytes("k")), Is.EqualTo(Number(1)));
        await holder.PutAsync(Bytes("k"), Number(2));

        Task<long> add = node.AddAsync(Bytes("k"), 10).AsTask();
        await UntilAsync(() => Claims(node) == 2, "the change waits");
        Task<byte[]?> locked = waiter.GetForUpdateAsync(Bytes("k")).AsTask();
        await UntilAsync(() => Claims(node) == 3, "the other transaction waits");
        Task put = node.PutAsync(Bytes("k"), Number(100)).AsTask();
        await UntilAsync(() => Claims(node) == 4, "the put waits");

        // Reads do not wait, and a writer that has not locked the key fails immediately.
        Assert.That(await node.GetAsync(Bytes("k")), Is.EqualTo(Number(1)));
        Assert.That(await optimist.GetAsync(Bytes("k")), Is.EqualTo(Number(1)));
        Assert.That(await ScanAsync(node, KeyRange.All), Has.Count.EqualTo(1));
        await optimist.PutAsync(Bytes("k"), Number(5));
        await Assert.ThrowsAsync<TransactionConflictException>(async () => await optimist.CommitAsync());
        Assert.That((add.IsCompleted, locked.IsCompleted, put.IsCompleted), Is.EqualTo((false, false, false)));

        if (commits)
            await holder.CommitAsync();
        else
            await holder.RollbackAsync();
        long sum = commits ? 12 : 11;
        Assert.That(await add, Is.EqualTo(sum), "the first that came");
        Assert.That(await locked, Is.EqualTo(Number(sum)), "the second");
        Assert.That(put.IsCompleted, Is.False);
        await waiter.PutAsync(Bytes("k"), Number(sum + 1));
        await waiter.CommitAsync();
        await put;
        Assert.That(await node.GetAsync(Bytes("k")), Is.EqualTo(Number(100)), "the third");
        await UntilAsync(() => Claims(node) == 0, "nothing is left");
    }

    [Test]
    public async Task R20_Waiters_are_served_in_FIFO_order()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await using ShardForgeTransaction first = await node.BeginTransactionAsync();
        await first.GetForUpdateAsync(Bytes("k"));
        List<Task> waiters = [];
        for (int i = 0; i < 8; i++)
        {
            waiters.Add(AppendAsync(i));
            await UntilAsync(() => Claims(node) == i + 2, $"waiter {i} is queued");
        }

        await first.RollbackAsync();
        await Task.WhenAll(waiters);
        Assert.That(await node.GetAsync(Bytes("k")), Is.EqualTo(new byte[] { 0, 1, 2, 3, 4, 5, 6, 7 }));

        async Task AppendAsync(int number)
        {
            await using ShardForgeTransaction transaction = await node.BeginTransactionAsync();
            byte[] was = await transaction.GetForUpdateAsync(Bytes("k")) ?? [];
            await transaction.PutAsync(Bytes("k"), (byte[])[.. was, (byte)number]);
            await transaction.PutAsync(Bytes($"other{number}"), was);
            await transaction.CommitAsync();
        }
    }

    [Test]
    public async Task A_locking_read_returns_the_latest_value_and_locked_keys_do_not_conflict()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.WriteAsync(new WriteBatch().Put(Bytes("a"), Bytes("1")).Put(Bytes("b"), Bytes("1")).Put(Bytes("c"), Bytes("1")));
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(), reader = await node.BeginTransactionAsync();
        Timestamp begun = transaction.SnapshotTimestamp;
        await node.PutAsync(Bytes("a"), Bytes("2"));
        Assert.That(Text(await transaction.GetForUpdateAsync(Bytes("a"))), Is.EqualTo("2"));
        await node.PutAsync(Bytes("b"), Bytes("2"));
        Assert.That(
            (await transaction.GetForUpdateAsync([Bytes("b"), Bytes("missing"), Bytes("a")])).Select(Text),
            Is.EqualTo(new[] { "2", null, "2" }));
        Assert.That(transaction.SnapshotTimestamp, Is.GreaterThan(begun));
        Assert.That(Text(await transaction.GetAsync(Bytes("a"))), Is.EqualTo("2"));
        Assert.That(Text(await transaction.GetAsync(Bytes("c"))), Is.EqualTo("1"));

        // The transaction has read at its snapshot, so the snapshot cannot advance. Locking a key that has changed since would be
        // inconsistent with it.
        await node.PutAsync(Bytes("d"), Bytes("2"));
        await Assert.ThrowsAsync<TransactionConflictException>(async () => await transaction.GetForUpdateAsync(Bytes("d")));
        Assert.That(Text(await transaction.GetForUpdateAsync(Bytes("c"))), Is.EqualTo("1"));
        foreach (string key in (string[])["a", "b", "c", "missing"])
            await transaction.PutAsync(Bytes(key), Bytes("3"));
        await node.PutAsync(Bytes("d"), Bytes("3"));
        await transaction.CommitAsync();
        Assert.That(await ScanAsync(node, KeyRange.All), Is.EqualTo(new[] { "a=3", "b=3", "c=3", "d=3", "missing=3" }));

        await reader.RollbackAsync();
        await Assert.ThrowsAsync<InvalidOperationException>(async () => await reader.GetForUpdateAsync(Bytes("a")));
        await using ShardForgeTransaction earlier = await node.BeginTransactionAsync(new TransactionOptions { AtTimestamp = begun });
        await Assert.ThrowsAsync<InvalidOperationException>(async () => await earlier.GetForUpdateAsync(Bytes("a")));
    }

    [Test]
    public async Task A_cancelled_wait_leaves_the_queue_and_keeps_the_transaction_open()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await using ShardForgeTransaction holder = await node.BeginTransactionAsync(), waiter = await node.BeginTransactionAsync();
        await holder.GetForUpdateAsync(Bytes("k"));
        using CancellationTokenSource cancel = new();
        Task<byte[]?> waiting = waiter.GetForUpdateAsync(Bytes("k"), cancel.Token).AsTask();
        await UntilAsync(() => Claims(node) == 2, "it waits");
        await cancel.CancelAsync();
        await Assert.CatchAsync<OperationCanceledException>(async () => await waiting);
        await UntilAsync(() => Claims(node) == 1, "it has left");
        await waiter.GetForUpdateAsync(Bytes("other"));
        await waiter.PutAsync(Bytes("other"), Bytes("x"));
        await waiter.CommitAsync();
        await holder.RollbackAsync();
        await UntilAsync(() => Claims(node) == 0, "nothing is left");
    }

    [Test]
    public async Task A_lock_wait_times_out_with_a_typed_error()
    {
        FakeTimeProvider time = new(DateTimeOffset.UnixEpoch.AddYears(55)) { AutoAdvanceAmount = TimeSpan.FromTicks(1) };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, OperationTimeout = TimeSpan.FromMilliseconds(300), TimeProvider = time });
        await using ShardForgeTransaction holder = await node.BeginTransactionAsync(), waiter = await node.BeginTransactionAsync();
        await using ShardForgeTransaction hurried = await node.BeginTransactionAsync(
            new TransactionOptions { Timeout = TimeSpan.FromMilliseconds(200) });
        await holder.GetForUpdateAsync(Bytes("k"));
        TransactionConflictException? conflict = await Assert.ThrowsAsync<TransactionConflictException>(
            () => PassTimeAsync(waiter.GetForUpdateAsync(Bytes("k")).AsTask()));
        Assert.That(conflict!.Message, Does.Contain("6B").And.Contain("could not be taken"));
        await Assert.ThrowsAsync<TransactionTimeoutException>(() => PassTimeAsync(hurried.GetForUpdateAsync(Bytes("k")).AsTask()));
        await Assert.CatchAsync<ShardForgeException>(() => PassTimeAsync(node.PutAsync(Bytes("k"), Bytes("x")).AsTask()));
        await holder.RollbackAsync();
        await waiter.GetForUpdateAsync(Bytes("k"));

        // The clock advances only here, so operations that do not wait never time out, however slow the machine is.
        async Task PassTimeAsync(Task waiting)
        {
            await UntilAsync(() =>
            {
                time.Advance(TimeSpan.FromMilliseconds(10));
                return waiting.IsCompleted;
            }, "the wait is over");
            await waiting;
        }
    }

    [Test]
    public async Task Locks_and_waiters_are_bounded()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 1, Limits = new Limits { ShardLocksMax = 3, TransactionLocksMax = 2 } });
        await using ShardForgeTransaction first = await node.BeginTransactionAsync(), second = await node.BeginTransactionAsync();
        await first.GetForUpdateAsync([Bytes("a"), Bytes("b")]);
        LimitExceededException? limit =
            await Assert.ThrowsAsync<LimitExceededException>(async () => await first.GetForUpdateAsync(Bytes("c")));
        Assert.That(limit!.Limit, Is.EqualTo("TransactionLocksMax"));
        await second.GetForUpdateAsync(Bytes("c"));
        OverloadedException? full = await Assert.ThrowsAsync<OverloadedException>(async () => await second.GetForUpdateAsync(Bytes("d")));
        Assert.That(full!.Message, Does.Contain("ShardLocksMax"));
        await first.RollbackAsync();
        await UntilAsync(() => Claims(node) == 1, "its locks are given back");
        await second.GetForUpdateAsync(Bytes("d"));
    }

    [Test]
    public async Task R20_A_deadlock_across_shards_and_nodes_is_detected_and_described()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = ShardCount });
        string[] keys = ["a", "b", "c", "d"];
        ShardForgeTransaction[] transactions = [.. await Task.WhenAll(
            keys.Select((_, i) => cluster[i % 3].BeginTransactionAsync().AsTask()))];
        for (int i = 0; i < keys.Length; i++)
            await transactions[i].GetForUpdateAsync(Bytes(keys[i]));
        Task[] waiting = [.. keys.Select(async (_, i) =>
        {
            await transactions[i].GetForUpdateAsync(Bytes(keys[(i + 1) % keys.Length]));
            await transactions[i].PutAsync(Bytes(keys[i]), Bytes($"{i}"));
            await transactions[i].CommitAsync();
        })];
        Task victim = await Task.WhenAny(waiting).WaitAsync(TimeSpan.FromSeconds(30));
        DeadlockException? deadlock = await Assert.ThrowsAsync<DeadlockException>(async () => await victim);
        Assert.That(deadlock!.IsTransient);
        foreach (string key in keys)
            Assert.That(deadlock.Message, Does.Contain($"at key {Convert.ToHexString(Bytes(key))} "));
        int loser = Array.IndexOf(waiting, victim);
        await transactions[loser].RollbackAsync();
        await Task.WhenAll(waiting.Where(task => task != victim)).WaitAsync(TimeSpan.FromSeconds(30));
        Assert.That(
            await ScanAsync(cluster[0], KeyRange.All),
            Is.EqualTo(keys.Select((key, i) => (key, i)).Where(it => it.i != loser).Select(it => $"{it.key}={it.i}")));
        foreach (ShardForgeTransaction transaction in transactions)
            await transaction.DisposeAsync();
    }

    [Test]
    public async Task Transfers_that_lock_in_any_order_all_commit_and_preserve_the_total([Values] IsolationLevel isolation)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        const int Accounts = 5, Clients = 6, Transfers = 8;
        for (int i = 0; i < Accounts; i++)
            await cluster[0].PutAsync(Bytes($"a{i}"), Number(100));
        await Task.WhenAll(Enumerable.Range(0, Clients).Select(client => Task.Run(async () =>
        {
            Random random = new(client);
            for (int i = 0; i < Transfers; i++)
            {
                int from = random.Next(Accounts), to = (from + random.Next(1, Accounts)) % Accounts;
                await cluster[client % 3].RunInTransactionAsync(
                    async (transaction, token) =>
                    {
                        long a = BinaryPrimitives.ReadInt64LittleEndian(await transaction.GetForUpdateAsync(Bytes($"a{from}"), token));
                        long b = BinaryPrimitives.ReadInt64LittleEndian(await transaction.GetForUpdateAsync(Bytes($"a{to}"), token));
                        await transaction.PutAsync(Bytes($"a{from}"), Number(a - 1), null, token);
                        await transaction.PutAsync(Bytes($"a{to}"), Number(b + 1), null, token);
                        return 0;
                    },
                    new TransactionOptions { Isolation = isolation, MaxAttempts = 1000, Timeout = TimeSpan.FromMinutes(1) });
            }
        })));
        long sum = 0;
        await foreach (KeyValuePair<byte[], byte[]> entry in cluster[1].ScanAsync(KeyRange.All))
            sum += BinaryPrimitives.ReadInt64LittleEndian(entry.Value);
        Assert.That(sum, Is.EqualTo(Accounts * 100));
    }

    [Category("Slow")]
    [Test]
    public async Task R19_Locks_of_a_killed_node_expire_when_its_heartbeats_stop()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { OperationTimeout = TimeSpan.FromSeconds(20) });
        (byte[] key, int leader) = Find(cluster, "k");
        int client = (leader + 1) % 3;
        ShardForgeTransaction holder = await cluster[client].BeginTransactionAsync();
        await holder.GetForUpdateAsync(key);
        await using ShardForgeTransaction waiter = await cluster[leader].BeginTransactionAsync(
            new TransactionOptions { Timeout = TimeSpan.FromSeconds(30) });
        Task<byte[]?> waiting = waiter.GetForUpdateAsync(key).AsTask();
        await UntilAsync(() => Claims(cluster[leader]) == 2, "it waits");
        await cluster.KillAsync(client);
        await waiting.WaitAsync(TimeSpan.FromSeconds(30));
        await waiter.PutAsync(key, Bytes("x"));
        await waiter.CommitAsync();
    }

    [Test]
    public async Task R20_A_lock_lost_with_its_leader_is_a_conflict_only_if_the_key_was_written(
        [Values] bool somebodyWrites, [Values] bool writesLockedKey)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { OperationTimeout = TimeSpan.FromSeconds(20) });
        (byte[] key, int leader) = Find(cluster, "k");
        int client = (leader + 1) % 3;
        await using ShardForgeTransaction holder = await cluster[client].BeginTransactionAsync(
            new TransactionOptions { Timeout = TimeSpan.FromMinutes(1) });
        await holder.GetForUpdateAsync(key);
        await cluster.KillAsync(leader);
        if (somebodyWrites)
            await cluster[(leader + 2) % 3].PutAsync(key, Bytes("theirs"));
        if (writesLockedKey)
            await holder.PutAsync(key, Bytes("ours"));
        for (int i = 0; i < 6; i++)
            await holder.PutAsync(Bytes($"beside{i}"), Bytes("ours"));
        if (somebodyWrites)
            await Assert.ThrowsAsync<TransactionConflictException>(async () => await holder.CommitAsync());
        else
            await holder.CommitAsync();
        Assert.That(Text(await cluster[client].GetAsync(key)), Is.EqualTo(somebodyWrites ? "theirs" : writesLockedKey ? "ours" : null));
        Assert.That(await ScanAsync(cluster[client], KeyRange.Prefix(Bytes("beside"))), Has.Count.EqualTo(somebodyWrites ? 0 : 6));
    }

    [Category("Slow")]
    [Test]
    public async Task R20_An_advanced_snapshot_is_consistent_even_after_a_lost_lock()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { OperationTimeout = TimeSpan.FromSeconds(20) });
        (byte[] key, int leader) = Find(cluster, "k");
        byte[] other = Enumerable.Range(0, 1000).Select(i => Bytes($"o{i}")).First(
            candidate => cluster.LeaderOf(candidate) is int its && its >= 0 && its != leader);
        int client = (leader + 1) % 3;
        await using ShardForgeTransaction holder = await cluster[client].BeginTransactionAsync(
            new TransactionOptions { Timeout = TimeSpan.FromMinutes(1) });
        await holder.GetForUpdateAsync(key);
        await cluster.KillAsync(leader);
        await cluster[client].WriteAsync(new WriteBatch().Put(key, Bytes("new")).Put(other, Bytes("new")));
        Assert.That(Text(await holder.GetForUpdateAsync(other)), Is.EqualTo("new"));
        // The transaction has seen only one half of the batch.
        await Assert.ThrowsAsync<TransactionConflictException>(async () => await holder.CommitAsync());
    }

    [Category("Slow")]
    [Test]
    public async Task A_retried_callback_may_write_its_own_keys_from_outside_the_transaction()
    {
        await using ShardForgeCluster node = await OpenAsync();
        int attempts = 0;
        await node.RunInTransactionAsync(
            async (transaction, token) =>
            {
                await transaction.GetAsync(Bytes("a"), null, token);
                await transaction.PutAsync(Bytes("a"), Bytes("x"), null, token);
                await transaction.PutAsync(Bytes("b"), Bytes("x"), null, token);
                if (++attempts < 4)
                {
                    await node.PutAsync(Bytes("a"), Bytes("y"), null, token);
                    await node.RunInTransactionAsync(async (inner, innerToken) =>
                    {
                        await inner.PutAsync(Bytes("b"), Bytes("y"), null, innerToken);
                        return 0;
                    }, null, token);
                }

                return 0;
            });
        Assert.That(attempts, Is.EqualTo(4));
    }

    private static int Claims(ShardForgeCluster node) => node.Node.Replicas.Sum(static replica => replica.PessimisticLockCount);

    private static (byte[] Key, int Leader) Find(ShardForgeTestCluster cluster, string prefix)
    {
        for (int i = 0; ; i++)
        {
            byte[] key = Bytes($"{prefix}{i}");
            if (cluster.LeaderOf(key) is >= 0 and int leader)
                return (key, leader);
        }
    }

    private static byte[] Number(long number) => BitConverter.GetBytes(number);
}
