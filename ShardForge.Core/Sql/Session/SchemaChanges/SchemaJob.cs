using ShardForge.Common;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>The durable record of work that writes outside of its transaction, so that others can clean up after it.</summary>
/// <remarks>It lasts for one transaction, or for all attempts of a statement that runs alone. Nothing is stored until it is started, which
/// small changes never do. Threads: its session; the heartbeat runs beside it.</remarks>
internal sealed class SchemaJob(SchemaChangeService service)
{
    private readonly Dictionary<byte[], Timestamp> _claims = new(ByteOrder.Instance);
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private Task? _beating;
    private bool _mayBeStored;
    private long _beat;

    public Guid Id { get; } = service.Client.Context.NextId().ToGuid();

    /// <summary>An index that an earlier attempt of the statement has filled.</summary>
    public FilledIndexes? Filled { get; set; }

    public bool IsStarted => _beating is not null;

    /// <summary>Stores the job, unless it is stored already.</summary>
    public async ValueTask StartAsync(CancellationToken cancellationToken)
    {
        if (IsStarted)
            return;
        _mayBeStored = true;
        await service.Client.RunInTransactionAsync(
            (transaction, _) =>
            {
                JobRows.Put(transaction, new JobRow(Id, Beat: 0));
                return Task.FromResult(true);
            },
            JobRows.Options, cancellationToken).ConfigureAwait(false);
        service.Client.Context.Background.Track(_beating = BeatAsync());
    }

    /// <summary>Comes before the first write to a range.</summary>
    public async ValueTask ClaimAsync(byte[] prefix, CancellationToken cancellationToken)
    {
        if (_claims.ContainsKey(prefix))
            return;
        await StartAsync(cancellationToken).ConfigureAwait(false);
        _claims[prefix] = await RenewAsync(prefix, cancellationToken).ConfigureAwait(false) ?? throw Lost();
    }

    /// <summary>The range is kept if the transaction commits. It does not commit if the range was given up meanwhile.</summary>
    public void Publish(ClientTransaction transaction, byte[] prefix)
    {
        if (!_claims.TryGetValue(prefix, out Timestamp claimedAt))
            return;
        byte[] key = JobRows.KeyOfClaim(Id, prefix);
        transaction.Rows.ValidateFrom(key, claimedAt, evenUnwritten: false);
        transaction.Put(key, null);
    }

    /// <summary>Comes before each further attempt, which must not use ranges that the cluster has given up.</summary>
    public async ValueTask CheckOwnAsync(CancellationToken cancellationToken)
    {
        if (IsStarted && await RenewAsync(claimed: null, cancellationToken).ConfigureAwait(false) is null)
            throw Lost();
    }

    public async Task EndAsync()
    {
        _ended.TrySetResult();
        if (!_mayBeStored)
            return;
        try
        {
            await (_beating ?? Task.CompletedTask).ConfigureAwait(false);
            await service.EndJobAsync(Id).ConfigureAwait(false);
        }
        catch (Exception error) when (SchemaChangeService.IsOfOutage(error))
        {
            // The job is silent from now on, so JobRecovery ends it.
        }
    }

    private static SqlException Lost() => new(RuntimeState.SerializationFailure,
        "the cluster has rolled the transaction back, because its node was not heard from")
    { Hint = "Nothing was written. Run the transaction again." };

    private async Task BeatAsync()
    {
        CancellationToken stopping = service.Client.Context.Stopping;
        while (true)
        {
            await _ended.Task.WaitAsync(service.Round, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            try
            {
                if (_ended.Task.IsCompleted || stopping.IsCancellationRequested
                    || await RenewAsync(claimed: null, stopping).ConfigureAwait(false) is null)
                    return;
            }
            catch (Exception error) when (SchemaChangeService.IsOfOutage(error))
            {
                // The next beat may be in time.
            }
        }
    }

    /// <returns>When it was written; null: the job was ended by another node.</returns>
    private async Task<Timestamp?> RenewAsync(byte[]? claimed, CancellationToken cancellationToken)
    {
        ClientTransaction? written = await service.Client.RunInTransactionAsync(
            async (transaction, cancellation) =>
            {
                if (await transaction.GetAsync(JobRows.KeyOf(Id), cancellation).ConfigureAwait(false) is null)
                    return null;
                JobRows.Put(transaction, new JobRow(Id, Interlocked.Increment(ref _beat)));
                if (claimed is not null)
                    transaction.Put(JobRows.KeyOfClaim(Id, claimed), claimed);
                return transaction;
            },
            JobRows.Options, cancellationToken).ConfigureAwait(false);
        return written?.Committed;
    }
}
