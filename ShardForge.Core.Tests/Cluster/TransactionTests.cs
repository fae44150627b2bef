using ShardForge.Common;
using ShardForge.Tests.Common;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests transactions within one shard, through the public API.</summary>
[Parallelizable(ParallelScope.All)]
[TestFixture(false), TestFixture(true)]
public sealed class TransactionTests(bool sendsRequests)
{
    private async Task<ShardForgeCluster> OpenAsync() =>
        (await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 4, PartitionRule = PartitionRule.UpTo((byte)'/') })).WithLocks(sendsRequests);

    // Without admission control, thousands of concurrent transactions would time out together with unknown outcomes.
    [Test]
    public async Task Each_transaction_step_passes_admission_control_unless_the_transaction_holds_locks()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, OperationTimeout = TimeSpan.FromMinutes(1) });
        TransactionOptions options = new() { Timeout = TimeSpan.FromMinutes(1) };

        // A get that completes synchronously bypasses admission. A get of a value with a TTL always sends a request.
        await node.PutAsync(Bytes("read"), Bytes("1"), new WriteOptions { TimeToLive = TimeSpan.FromHours(1) });
        await using ShardForgeTransaction reading = await node.BeginTransactionAsync(options),
            writing = await node.BeginTransactionAsync(options), locking = await node.BeginTransactionAsync(options);
        await writing.PutAsync(Bytes("written"), Bytes("1"));
        await locking.GetForUpdateAsync(Bytes("locked"));
        using AdmissionTicket all = node.Node.Transactions.Gate.Fill();
        Task<ShardForgeTransaction> beginning = node.BeginTransactionAsync(options).AsTask();
        Task[] steps = [beginning, reading.GetAsync(Bytes("read")).AsTask(), reading.GetManyAsync([Bytes("read")]).AsTask(), writing.CommitAsync().AsTask()];

        // This transaction is not queued, because others may be waiting for its lock.
        await locking.GetAsync(Bytes("read"));
        await locking.PutAsync(Bytes("locked"), Bytes("1"));
        await locking.CommitAsync();
        Assert.That(steps.Select(static step => step.IsCompleted), Is.All.False);
        all.Dispose();
        await Task.WhenAll(steps);
        await (await beginning).DisposeAsync();
    }

    [Test]
    public async Task Reads_see_the_snapshot_and_own_writes()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.PutAsync(Bytes("a/1"), Bytes("old"));
        await node.PutAsync(Bytes("a/2"), Bytes("old"));
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync();
        await node.PutAsync(Bytes("a/1"), Bytes("new"));

        await transaction.PutAsync(Bytes("a/0"), Bytes("own"));
        await transaction.DeleteAsync(Bytes("a/2"));

        Assert.That(Text(await transaction.GetAsync(Bytes("a/1"))), Is.EqualTo("old"));
        Assert.That(Text(await transaction.GetAsync(Bytes("a/0"))), Is.EqualTo("own"));
        Assert.That(await transaction.GetAsync(Bytes("a/2")), Is.Null);
        Assert.That(await ScanAsync(transaction, KeyRange.Prefix(Bytes("a/"))), Is.EqualTo(new[] { "a/0=own", "a/1=old" }));
        Assert.That(
            await ScanAsync(transaction, KeyRange.Prefix(Bytes("a/")), new ScanOptions { Reverse = true }),
            Is.EqualTo(new[] { "a/1=old", "a/0=own" }));
        Assert.That(await ScanAsync(transaction, KeyRange.All, new ScanOptions { Limit = 1 }), Is.EqualTo(new[] { "a/0=own" }));
        Assert.That(await node.GetAsync(Bytes("a/0")), Is.Null, "nothing is written before the commit");
    }

    [Test]
    public async Task The_first_committer_of_a_key_wins()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await using ShardForgeTransaction first = await node.BeginTransactionAsync();
        await using ShardForgeTransaction second = await node.BeginTransactionAsync();
        await first.PutAsync(Bytes("a/1"), Bytes("first"));
        await second.PutAsync(Bytes("a/1"), Bytes("second"));
        await second.PutAsync(Bytes("a/2"), Bytes("second"));

        await first.CommitAsync();
        TransactionConflictException? error =
            await Assert.ThrowsAsync<TransactionConflictException>(async () => await second.CommitAsync());

        Assert.That(error!.IsTransient, Is.True);
        Assert.That(await ScanAsync(node, KeyRange.All), Is.EqualTo(new[] { "a/1=first" }));
    }

    [Test]
    public async Task Write_skew_is_possible_under_snapshot_isolation_and_a_conflict_under_serializable([Values] IsolationLevel isolation)
    {
        await using ShardForgeCluster node = await OpenAsync();
        TransactionOptions options = new() { Isolation = isolation };
        await using ShardForgeTransaction first = await node.BeginTransactionAsync(options);
        await using ShardForgeTransaction second = await node.BeginTransactionAsync(options);
        Assert.That(await first.GetAsync(Bytes("a/2")), Is.Null);
        Assert.That(await second.GetAsync(Bytes("a/1")), Is.Null);
        await first.PutAsync(Bytes("a/1"), Bytes("x"));
        await second.PutAsync(Bytes("a/2"), Bytes("x"));
        await first.CommitAsync();

        if (isolation == IsolationLevel.Serializable)
            await Assert.ThrowsAsync<TransactionConflictException>(async () => await second.CommitAsync());
        else
            await second.CommitAsync();
    }

    [Test]
    public async Task A_phantom_is_a_conflict_for_a_serializable_scan()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(
            new TransactionOptions { Isolation = IsolationLevel.Serializable });
        Assert.That(await ScanAsync(transaction, KeyRange.Prefix(Bytes("a/"))), Is.Empty);
        await node.PutAsync(Bytes("a/9"), Bytes("phantom"));
        await transaction.PutAsync(Bytes("a/1"), Bytes("count=0"));

        await Assert.ThrowsAsync<TransactionConflictException>(async () => await transaction.CommitAsync());
    }

    [Test]
    public async Task A_serializable_scan_that_stops_early_conflicts_only_on_the_range_it_returned(
        [Values] bool reverse, [Values] bool isLimited)
    {
        await using ShardForgeCluster node = await OpenAsync();
        for (int i = 1; i < 10; i += 2)
            await node.PutAsync(Bytes($"a/{i}"), Bytes("x"));

        // The scan returns keys 1 and 3, or 9 and 7 in reverse.
        foreach ((string written, bool conflicts) in new[] { (reverse ? "a/8" : "a/2", true), (reverse ? "a/7" : "a/3", true),
            (reverse ? "a/6" : "a/4", false), ("a/5", false) })
        {
            await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(
                new TransactionOptions { Isolation = IsolationLevel.Serializable });
            int count = 0;
            await foreach (KeyValuePair<byte[], byte[]> entry in transaction.ScanAsync(
                KeyRange.Prefix(Bytes("a/")), new ScanOptions { Reverse = reverse, Limit = isLimited ? 2 : null }))
            {
                entry.Key.AsSpan().Clear();     // the caller owns the returned key
                if (++count == 2 && !isLimited)
                    break;
            }

            await node.PutAsync(Bytes(written), Bytes("y"));
            await transaction.PutAsync(Bytes("b/1"), Bytes("x"));
            Assert.That(
                async () => await transaction.CommitAsync(), conflicts ? Throws.InstanceOf<TransactionConflictException>() : Throws.Nothing,
                written);
            await node.DeleteAsync(Bytes(reverse ? "a/8" : "a/2"));
            await node.DeleteAsync(Bytes(reverse ? "a/6" : "a/4"));
        }
    }

    [Test]
    public async Task A_read_only_transaction_never_conflicts([Values] IsolationLevel isolation)
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.PutAsync(Bytes("a/1"), Bytes("1"));
        await node.PutAsync(Bytes("b/1"), Bytes("1"));
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(new TransactionOptions { Isolation = isolation });
        await transaction.GetAsync(Bytes("a/1"));
        await node.PutAsync(Bytes("a/1"), Bytes("2"));
        await node.PutAsync(Bytes("b/1"), Bytes("2"));

        Assert.That(await ScanAsync(transaction, KeyRange.All), Is.EqualTo(new[] { "a/1=1", "b/1=1" }));
        await transaction.CommitAsync();
    }

    [Test]
    public async Task After_its_commit_only_rollback_and_dispose_are_allowed()
    {
        await using ShardForgeCluster node = await OpenAsync();
        ShardForgeTransaction transaction = await node.BeginTransactionAsync();
        await transaction.CommitAsync();

        await Assert.ThrowsAsync<InvalidOperationException>(async () => await transaction.GetAsync(Bytes("a")));
        await Assert.ThrowsAsync<InvalidOperationException>(async () => await transaction.PutAsync(Bytes("a"), Bytes("b")));
        await Assert.ThrowsAsync<InvalidOperationException>(async () => await transaction.CommitAsync());
        await transaction.RollbackAsync();
        await transaction.DisposeAsync();
        await transaction.RollbackAsync();
    }

    [Test]
    public async Task A_conflicting_callback_is_retried_until_it_commits()
    {
        await using ShardForgeCluster node = await OpenAsync();
        const int Workers = 8, Rounds = 10;

        await Task.WhenAll(Enumerable.Range(0, Workers).Select(async _ =>
        {
            for (int i = 0; i < Rounds; i++)
            {
                await node.RunInTransactionAsync(
                    static async (transaction, token) =>
                    {
                        byte[]? was = await transaction.GetAsync(Bytes("a/sum"), null, token);
                        int next = (was is null ? 0 : BitConverter.ToInt32(was)) + 1;
                        await transaction.PutAsync(Bytes("a/sum"), BitConverter.GetBytes(next), null, token);
                        return next;
                    },
                    new TransactionOptions { MaxAttempts = 1000 });
            }
        }));

        Assert.That(BitConverter.ToInt32((await node.GetAsync(Bytes("a/sum")))!), Is.EqualTo(Workers * Rounds));
    }

    [Test]
    public async Task The_last_error_is_thrown_when_attempts_run_out()
    {
        await using ShardForgeCluster node = await OpenAsync();
        int attempts = 0;

        await Assert.ThrowsAsync<TransactionConflictException>(async () => await node.RunInTransactionAsync(
            async (transaction, token) =>
            {
                attempts++;
                await transaction.PutAsync(Bytes("a/1"), Bytes("x"), null, token);
                await node.PutAsync(Bytes("a/1"), Bytes("y"), null, token);
                return 0;
            },
            new TransactionOptions { MaxAttempts = 3 }));

        Assert.That(attempts, Is.EqualTo(3));
    }

    [Test]
    public async Task A_non_transient_error_is_not_retried()
    {
        await using ShardForgeCluster node = await OpenAsync();
        int attempts = 0;

        await Assert.ThrowsAsync<InvalidTimeZoneException>(async () => await node.RunInTransactionAsync<int>((_, _) =>
        {
            attempts++;
            throw new InvalidTimeZoneException();
        }));

        Assert.That(attempts, Is.EqualTo(1));
    }

    [Test]
    public async Task Invalid_options_are_rejected()
    {
        await using ShardForgeCluster node = await OpenAsync();

        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
            async () => await node.BeginTransactionAsync(new TransactionOptions { MaxAttempts = 0 }));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(async () =>
            await node.RunInTransactionAsync(static (_, _) => Task.FromResult(0), new TransactionOptions { Timeout = TimeSpan.Zero }));
    }

    [Test]
    public async Task A_commit_after_the_timeout_fails_and_writes_nothing()
    {
        Microsoft.Extensions.Time.Testing.FakeTimeProvider time = new(DateTimeOffset.UnixEpoch.AddYears(55))
        { AutoAdvanceAmount = TimeSpan.FromMilliseconds(1) };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, TimeProvider = time });
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(
            new TransactionOptions { Timeout = TimeSpan.FromSeconds(1) });
        await transaction.PutAsync(Bytes("k"), Bytes("v"));
        time.Advance(TimeSpan.FromSeconds(2));

        TransactionTimeoutException? error =
            await Assert.ThrowsAsync<TransactionTimeoutException>(async () => await transaction.CommitAsync());

        Assert.That(error!.IsTransient, Is.False);
        Assert.That(await node.GetAsync(Bytes("k")), Is.Null);
    }
}
