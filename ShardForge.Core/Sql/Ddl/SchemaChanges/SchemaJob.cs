using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>
/// The durable record of a schema change that writes outside its transaction, so that another node can clean up after a crash.
/// </summary>
/// <remarks>
/// A job lasts for one transaction, or for all attempts of an autocommit statement. Nothing is stored until the job is started, which small
/// changes never do. The session's thread uses it, and the heartbeat runs concurrently.
/// </remarks>
internal sealed class SchemaJob(SchemaChangeService service)
{
    private readonly Dictionary<byte[], Timestamp> _claims = new(ByteOrder.Instance);
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private Task? _beating;
    private bool _mayBeStored;
    private long _beat;

    public Guid Id { get; } = service.Client.Context.NextId().ToGuid();

    /// <summary>The indexes that an earlier attempt of the statement has built, if any.</summary>
    public FilledIndexes? Filled { get; set; }

    public bool IsStarted => _beating is not null;

    /// <summary>Stores the job, unless it is stored already.</summary>
    public async ValueTask StartAsync(CancellationToken cancellationToken)
    {
        if (IsStarted)
            return;
        _mayBeStored = true;
        await service.Client.RunSystemTransactionAsync(
            (transaction, _) =>
            {
                JobRows.Put(transaction, new JobRow(Id, Beat: 0));
                return Task.FromResult(true);
            },
            SystemTransactions.Options, cancellationToken).ConfigureAwait(false);
        service.Client.Context.Background.Track(_beating = BeatAsync());
    }

    /// <summary>Records that the job owns a key range. Must be called before the first write to the range.</summary>
    public async ValueTask ClaimAsync(byte[] prefix, CancellationToken cancellationToken)
    {
        if (_claims.ContainsKey(prefix))
            return;
        await StartAsync(cancellationToken).ConfigureAwait(false);
        _claims[prefix] = await RenewAsync(prefix, cancellationToken).ConfigureAwait(false) ?? throw Lost();
    }

    /// <summary>
    /// Deletes the range's claim in the transaction, so that the commit keeps the range. The commit fails if the job was rolled back
    /// meanwhile.
    /// </summary>
    public void Publish(ClientTransaction transaction, byte[] prefix)
    {
        if (!_claims.TryGetValue(prefix, out Timestamp claimedAt))
            return;
        byte[] key = JobRows.KeyOfClaim(Id, prefix);
        transaction.Rows.ValidateFrom(key, claimedAt, evenUnwritten: false);
        transaction.Put(key, null);
    }

    /// <summary>
    /// Checks before a retry that the job still exists, so that the retry does not use ranges that the cluster has abandoned.
    /// </summary>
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
        catch (Exception error) when (SystemTransactions.IsOutage(error))
        {
            // The heartbeat has stopped, so JobRecovery will end the job.
        }
    }

    private static SqlException Lost() => new(SqlState.SerializationFailure,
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
            catch (Exception error) when (SystemTransactions.IsOutage(error))
            {
                // The next heartbeat may still be in time.
            }
        }
    }

    /// <returns>The commit timestamp of the heartbeat, or null if another node has ended the job.</returns>
    private async Task<Timestamp?> RenewAsync(byte[]? claimed, CancellationToken cancellationToken)
    {
        ClientTransaction? written = await service.Client.RunSystemTransactionAsync(
            async (transaction, cancellation) =>
            {
                if (await transaction.GetAsync(JobRows.KeyOf(Id), cancellation).ConfigureAwait(false) is null)
                    return null;
                JobRows.Put(transaction, new JobRow(Id, Interlocked.Increment(ref _beat)));
                if (claimed is not null)
                    transaction.Put(JobRows.KeyOfClaim(Id, claimed), claimed);
                return transaction;
            },
            SystemTransactions.Options, cancellationToken).ConfigureAwait(false);
        return written?.Committed;
    }
}
