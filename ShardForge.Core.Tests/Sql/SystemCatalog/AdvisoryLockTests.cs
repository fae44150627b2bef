using ShardForge.Sql;

namespace ShardForge.Tests.Sql.SystemCatalog;

/// <summary>Tests advisory locks between sessions on one node and on several.</summary>
public sealed class AdvisoryLockTests
{
    [Test]
    public async Task An_advisory_lock_blocks_until_its_session_releases_it_or_ends()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection first = await node.Sql.OpenConnectionAsync();
        await using ShardForgeConnection second = await node.Sql.OpenConnectionAsync();
        await RunAsync(first, "select pg_advisory_lock(42)");
        Assert.That(await RunAsync(second, "select pg_try_advisory_lock(42)"), Is.False);
        Assert.That(await RunAsync(second, "select pg_try_advisory_lock(0, 42)"), Is.True, "two numbers are another lock");
        Task<object?> waiting = RunAsync(second, "select pg_advisory_lock(42)");
        Assert.That(waiting.IsCompleted, Is.False);
        Assert.That(await RunAsync(first, "select pg_advisory_unlock(42)"), Is.True);
        await waiting;

        Task<object?> next = RunAsync(first, "select pg_advisory_lock(42)");
        await second.CloseAsync();
        await next;
    }

    [Test]
    public async Task Shared_locks_are_compatible_and_transaction_level_locks_end_with_the_transaction()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection first = await node.Sql.OpenConnectionAsync();
        await using ShardForgeConnection second = await node.Sql.OpenConnectionAsync();
        await using (ShardForgeDbTransaction transaction = await first.BeginTransactionAsync())
        {
            await RunAsync(first, "select pg_advisory_xact_lock_shared(1)");
            Assert.That(await RunAsync(second, "select pg_try_advisory_lock_shared(1)"), Is.True);
            Assert.That(await RunAsync(second, "select pg_try_advisory_lock(1)"), Is.False);
            Assert.That(await RunAsync(second, "select pg_advisory_unlock_shared(1)"), Is.True);
            await transaction.CommitAsync();
        }

        await RunAsync(second, "select pg_advisory_lock(1)");
        await RunAsync(first, "select pg_advisory_xact_lock(2)");
        await RunAsync(second, "select pg_advisory_lock(2)");
    }

    [Category("Slow")]
    [Test]
    public async Task A_deadlock_between_advisory_locks_fails_with_40P01()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection first = await node.Sql.OpenConnectionAsync();
        await using ShardForgeConnection second = await node.Sql.OpenConnectionAsync();
        await RunAsync(first, "select pg_advisory_lock(1)");
        await RunAsync(second, "select pg_advisory_lock(2)");
        Task<string?> left = FailAsync(first, "select pg_advisory_lock(2)");
        Task<string?> right = FailAsync(second, "select pg_advisory_lock(1)");
        Assert.That(await await Task.WhenAny(left, right), Is.EqualTo("40P01"));

        // The deadlock victim still holds its own lock. When it unlocks, the other session gets it.
        await RunAsync(left.IsCompleted ? first : second, "select pg_advisory_unlock_all()");
        Assert.That(await (left.IsCompleted && await left is not null ? right : left), Is.Null);
    }

    [Test]
    public async Task A_cancelled_wait_acquires_no_lock()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection first = await node.Sql.OpenConnectionAsync();
        await using ShardForgeConnection second = await node.Sql.OpenConnectionAsync();
        await RunAsync(first, "select pg_advisory_lock(1)");
        using CancellationTokenSource ended = new();
        await using ShardForgeCommand command = new("select pg_advisory_lock(1)", second);
        Task<object?> waiting = command.ExecuteScalarAsync(ended.Token);
        await ended.CancelAsync();
        await Assert.CatchAsync(() => waiting);
        await RunAsync(first, "select pg_advisory_unlock(1)");
        await using ShardForgeConnection third = await node.Sql.OpenConnectionAsync();
        await RunAsync(third, "select pg_advisory_lock(1)");
    }

    private static async Task<object?> RunAsync(ShardForgeConnection connection, string text)
    {
        await using ShardForgeCommand command = new(text, connection);
        return await command.ExecuteScalarAsync();
    }

    /// <returns>The SQLSTATE, or null if the statement succeeded.</returns>
    private static async Task<string?> FailAsync(ShardForgeConnection connection, string text)
    {
        try
        {
            await RunAsync(connection, text);
            return null;
        }
        catch (ShardForgeSqlException error)
        {
            return error.SqlState;
        }
    }
}
