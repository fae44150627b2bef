using System.Data.Common;
using System.Transactions;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Node.Services;
using ShardForge.Sql;
using ShardForge.Transactions;

namespace ShardForge.Hosting.Tables;

/// <summary>Marks a container as having a consumer on one copy, and reserves its name.</summary>
internal sealed record LeaderConsumerName(string Name);

/// <summary>Runs a consumer on the elected copy, with its position in the same transaction as its effects (R156).</summary>
/// <remarks><code>
/// note "consumer/{database}/{name}"  a TablePosition; in the catalog's slot, or below feature level 8 in that of its hash
/// </code>
/// A transaction locks the note first, and goes on only if it has the position from which its set continues. So an attempt whose outcome
/// was unknown is never applied twice. Notes are in no backup, so a consumer starts with a reset in a cluster that was restored.
/// </remarks>
internal sealed class LeaderConsumerService(IServiceProvider provider, ConsumerRegistration registration)
    : TableFollower(provider, registration.Name, isElected: true, registration.Table, registration.Options.Database)
{
    private const int AttemptsMax = 10;

    private static readonly Backoff s_retries = new(TimeSpan.FromMilliseconds(5), TimeSpan.FromMilliseconds(500));
    private static readonly TimeSpan s_idleStoreMax = TimeSpan.FromSeconds(10);

    private byte[] _key = [];
    private byte[]? _stored;

    protected override int BatchSize => registration.Options.BatchSize;

    private string NoteName => $"consumer/{Source.Database}/{registration.Name}";

    protected override async Task RunAsync(ServiceEntry entry, CancellationToken ended)
    {
        Node.Ambient.Term!.Enlists = Node.Ambient.MayEnlist = true;
        if (Node.Ambient.HasLeftEngine)
        {
            throw new ConfigurationException(nameof(ShardForgeConfig.Enlist),
                "This process has taken over a shared directory before its consumer started. Remove Enlist = false, and restart it.");
        }

        (_key, _stored) = await Node.Node.Client.RunInTransactionAsync(FindNoteAsync, options: null, ended).ConfigureAwait(false);
        await FollowAsync(TablePosition.Read(_stored), entry, ended).ConfigureAwait(false);
    }

    // Before feature level 8, the note was in the slot of its name.
    private async Task<(byte[] Key, byte[]? Note)> FindNoteAsync(ClientTransaction transaction, CancellationToken cancellationToken)
    {
        byte[] central = SystemNotes.KeyOf(NoteName, Slot.OfCatalog), hashed = SystemNotes.KeyOf(NoteName);
        if (await transaction.GetAsync(central, cancellationToken).ConfigureAwait(false) is { } moved)
            return (central, moved);
        byte[]? note = await transaction.GetAsync(hashed, cancellationToken).ConfigureAwait(false);
        if (note is not null)
        {
            transaction.PutOwned(hashed, null);
            transaction.PutOwned(central, note);
        }

        return (central, note);
    }

    protected override async Task HandleAsync(TableChangeSet set, ServiceEntry entry, CancellationToken ended)
    {
        // The position of an idle table is stored only often enough to stay inside the history window.
        if (set.IsProgress && set.CommittedAt - TablePosition.Read(_stored)?.Position.Timestamp.Time is { } age
            && age < s_idleStoreMax && age < Node.Node.ClusterState.HistoryWindow / 4)
        {
            return;
        }

        byte[] note = TablePosition.Of(set).ToBytes();
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                await CommitAsync(set, note, ended).ConfigureAwait(false);
                break;
            }
            catch (Exception error) when (attempt < AttemptsMax && MayBeRepeated(error))
            {
                await s_retries.WaitAsync(attempt, Node.Services.Time, ended).ConfigureAwait(false);
            }
        }

        _stored = note;
        if (!set.IsProgress)
            entry.NoteProgress();
    }

    private static bool MayBeRepeated(Exception? error)
    {
        for (; error is not null; error = error.InnerException)
        {
            if (error is ShardForgeException { IsTransient: true } or OutcomeUnknownException or TransactionInDoubtException
                or DbException { IsTransient: true } or DbException { SqlState: Sql.Syntax.SqlState.OutcomeUnknown })
            {
                return true;
            }
        }

        return false;
    }

    private async Task CommitAsync(TableChangeSet set, byte[] note, CancellationToken ended)
    {
        using CommittableTransaction transaction = new(new System.Transactions.TransactionOptions
        {
            IsolationLevel = System.Transactions.IsolationLevel.ReadCommitted,
            Timeout = TransactionManager.MaximumTimeout,
        });
        if (!await TryMoveAsync(transaction, note, ended).ConfigureAwait(false))
            return;
        AsyncServiceScope scope = Provider.CreateAsyncScope();
        await using (scope.ConfigureAwait(false))
        {
            if (!set.IsProgress)
            {
                // The consumer opens its connections by name. If that still means the set's database afterwards, they have reached it.
                await set.Version.Database.RequireNameAsync(ended).ConfigureAwait(false);
                await ConsumeAsync(set, transaction, scope.ServiceProvider, ended).ConfigureAwait(false);
                await set.Version.Database.RequireNameAsync(ended).ConfigureAwait(false);
            }

            // The commit blocks, which it must not do on the thread that waits for the sockets.
            await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
            transaction.Commit();
        }
    }

    /// <returns>False if an earlier attempt has committed.</returns>
    private ValueTask<bool> TryMoveAsync(Transaction ambient, byte[] note, CancellationToken ended) =>
        Node.Ambient.ScopeOf(ambient).Enlist().UseAsync(
            async transaction =>
            {
                byte[]? present = (await transaction.Inner.GetForUpdateAsync([_key], ended).ConfigureAwait(false))[0];
                if (present.AsSpan().SequenceEqual(note))
                    return false;
                if (!present.AsSpan().SequenceEqual(_stored))
                    throw new LeadershipLostException("Another copy has moved the consumer's position. Nothing was written.");
                transaction.Inner.Put(_key, note);
                return true;
            },
            ended);

    private async Task ConsumeAsync(TableChangeSet set, Transaction transaction, IServiceProvider scoped, CancellationToken ended)
    {
        // A connection that is opened for the constructor has to enlist too.
        (ITableConsumer Consumer, bool IsOwned) resolved;
        using (TransactionScope ambient = new(transaction, TransactionScopeAsyncFlowOption.Enabled))
        {
            resolved = registration.Resolve(scoped);
            ambient.Complete();
        }

        try
        {
            // An execution strategy must not see a failure, since it would call the same consumer again in an aborted transaction.
            Task? consuming = null;
            await resolved.Consumer.WrapTransactionAsync(
                async () => await (consuming ??= CallAsync()).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing)).ConfigureAwait(false);
            await (consuming ?? throw new InvalidOperationException("WrapTransactionAsync has not run its argument."))
                .ConfigureAwait(false);
        }
        finally
        {
            await DisposeOfAsync(resolved.IsOwned ? resolved.Consumer : null).ConfigureAwait(false);
        }

        async Task CallAsync()
        {
            using TransactionScope ambient = new(transaction, TransactionScopeAsyncFlowOption.Enabled);
            await resolved.Consumer.ConsumeAsync(set, ended).ConfigureAwait(false);
            ambient.Complete();
        }
    }
}
