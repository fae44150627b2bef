using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Ambient;

/// <summary>The time for which a node leads under a name: an advisory lock, and a fence for the leader's commits (R142).</summary>
/// <remarks>
/// Each new leader writes the name's guard key before it starts. Suppose that the old one took its snapshot at 50, found its term alive,
/// and was paused. The new leader then writes the guard at 60, so the old commit, which validates the guard from 50 on, fails.
/// </remarks>
internal sealed class LeaderTerm(SqlSession session, NodeLease lease, string name, byte[] guard) : IDisposable
{
    private volatile bool _isOver;

    /// <summary>Cancelled when the node finds that it was deposed, or has been cut off for so long that it must assume so.</summary>
    public CancellationToken Deposed => lease.Ended;

    /// <summary>Whether the leader's work takes part in ambient transactions, whatever the node's setting is.</summary>
    public bool Enlists { get; set; }

    /// <returns>Null if there is another leader, or the cluster is unavailable.</returns>
    public static async Task<LeaderTerm?> TryBeginAsync(SqlEngine engine, string name, CancellationToken cancellationToken)
    {
        byte[] hash = SHA256.HashData(Encoding.UTF8.GetBytes(name)), guard = LeaseRows.GuardOf(new Guid(hash.AsSpan(0, 16)));
        AdvisoryKey key = new(BinaryPrimitives.ReadInt64LittleEndian(hash), IsPair: false);
        SqlSession session = new(engine);
        LeaderTerm? term = null;
        try
        {
            if (!await session.Locks.TakeAsync(key, isShared: false, isOfTransaction: false, waits: false, cancellationToken)
                .ConfigureAwait(false))
            {
                return null;
            }

            await engine.Client.RunSystemTransactionAsync(
                (transaction, _) =>
                {
                    transaction.Put(guard, null);
                    return Task.FromResult(true);
                },
                SystemTransactions.Options, cancellationToken).ConfigureAwait(false);

            // A transaction that starts at the node's last known timestamp (R82) must not conflict with that write.
            await engine.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
            await session.Lease.ConfirmAsync(cancellationToken).ConfigureAwait(false);
            return term = new LeaderTerm(session, session.Locks.Counts.Keys.Single().Lease, name, guard);
        }
        catch (Exception error) when (error is SqlException || SystemTransactions.IsOutage(error))
        {
            return null;
        }
        finally
        {
            if (term is null)
                session.Dispose();
        }
    }

    /// <summary>Makes a transaction commit before the next leader starts, or not at all. Called just before the commit.</summary>
    /// <exception cref="LeadershipLostException">The term is over.</exception>
    public async ValueTask FenceAsync(ClientTransaction transaction, CancellationToken cancellationToken)
    {
        if (transaction.Writes.Count == 0)
            return;
        transaction.KeepUnchanged(guard);
        if (!_isOver && !Deposed.IsCancellationRequested)
        {
            if (await LeaseRows.ExistsAsync(session.Engine.Client, lease.Id, cancellationToken).ConfigureAwait(false))
                return;
            lease.End();
        }

        throw new LeadershipLostException($"This node is no longer the leader of \"{name}\". Nothing was written.");
    }

    /// <summary>Returns the work of a transaction with the fence at its end.</summary>
    public Func<ClientTransaction, CancellationToken, Task<T>> Fence<T>(Func<ShardForgeTransaction, CancellationToken, Task<T>> work) =>
        async (transaction, cancellationToken) =>
        {
            T result = await work(Fence(transaction), cancellationToken).ConfigureAwait(false);
            await FenceAsync(transaction, cancellationToken).ConfigureAwait(false);
            return result;
        };

    public ShardForgeTransaction Fence(ClientTransaction transaction) =>
        new(transaction, session.Engine.Client.Context) { BeforeCommit = FenceAsync };

    public void Dispose()
    {
        _isOver = true;
        session.Dispose();
    }
}
