using System.Buffers.Binary;
using ShardForge.Common;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>The durable record of work that writes outside of its transaction, so that others can clean up after it or redo it.</summary>
/// <remarks>It lasts for one transaction, or for all attempts of a statement that runs alone. Nothing is stored until it is started, which
/// small changes never do. Threads: its session; the heartbeat runs beside it.</remarks>
internal sealed class SchemaJob(SchemaChangeService service)
{
    private readonly Dictionary<byte[], Timestamp> _claims = new(ByteOrder.Instance);
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private Task? _beating;
    private bool _mayBeStored;
    private long _beat;

    public Guid Id { get; } = ToGuid(service.Client.Context.NextId());

    public JobStatement? Statement { get; set; }

    /// <summary>An index that an earlier attempt of the statement has filled.</summary>
    public FilledIndexes? Filled { get; set; }

    public bool IsStarted => _beating is not null;

    /// <summary>Stores the job. <paramref name="replaced"/>: a silent one that ends in the same step.</summary>
    /// <returns>False: that one had ended already, and this one is not started.</returns>
    public async ValueTask<bool> StartAsync(Guid? replaced, CancellationToken cancellationToken)
    {
        if (IsStarted)
            return true;
        _mayBeStored = true;
        bool isStored = await service.Client.RunInTransactionAsync(
            async (transaction, cancellation) =>
            {
                if (replaced is { } other && !await JobRows.EndAsync(transaction, other, cancellation).ConfigureAwait(false))
                    return false;
                JobRows.Put(transaction, new JobRow(Id, Beat: 0, Statement));
                return true;
            },
            JobRows.Options, cancellationToken).ConfigureAwait(false);
        if (isStored)
            service.Client.Context.Background.Track(_beating = BeatAsync());
        return isStored;
    }

    /// <summary>Comes before the first write to a range.</summary>
    public async ValueTask ClaimAsync(byte[] prefix, CancellationToken cancellationToken)
    {
        if (_claims.ContainsKey(prefix))
            return;
        await StartAsync(replaced: null, cancellationToken).ConfigureAwait(false);
        _claims[prefix] = await RenewAsync(prefix, cancellationToken).ConfigureAwait(false) ?? throw Lost();
    }

    /// <summary>The range is kept if the transaction commits. It does not commit if the range was given up meanwhile.</summary>
    public void Publish(ClientTransaction transaction, byte[] prefix)
    {
        if (!_claims.TryGetValue(prefix, out Timestamp claimedAt))
            return;
        byte[] key = JobRows.KeyOfClaim(Id, prefix);
        transaction.NoteUnlocked(key, claimedAt);
        transaction.Put(key, null);
    }

    /// <summary>
    /// Comes after the snapshot of each further attempt: the statement must not be applied by two nodes, one after the other.
    /// </summary>
    public async ValueTask CheckOwnAsync(CancellationToken cancellationToken)
    {
        if (IsStarted && await RenewAsync(claimed: null, cancellationToken).ConfigureAwait(false) is null)
            throw Lost();
    }

    /// <returns>Whether it is certain that no other node runs the statement.</returns>
    public async Task<bool> EndAsync()
    {
        _ended.TrySetResult();
        if (!_mayBeStored)
            return true;
        try
        {
            await (_beating ?? Task.CompletedTask).ConfigureAwait(false);
            bool wasOwn = await service.Client.RunInTransactionAsync(
                (transaction, cancellation) => JobRows.EndAsync(transaction, Id, cancellation), JobRows.Options,
                service.Client.Context.Stopping).ConfigureAwait(false);
            service.Dropped.Wake();
            return wasOwn || Statement is null;
        }
        catch (Exception error) when (SchemaChangeService.IsOfOutage(error))
        {
            // It is silent from now on, and ended for that.
            return Statement is null;
        }
    }

    private ShardForgeException Lost() => Statement is null
        ? new TransactionConflictException("This node was taken for dead, and what the transaction had loaded was given up.")
        : new OutcomeUnknownException("This node was taken for dead, and another one has taken the statement over. It may be applied.");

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
                JobRows.Put(transaction, new JobRow(Id, Interlocked.Increment(ref _beat), Statement));
                if (claimed is not null)
                    transaction.Put(JobRows.KeyOfClaim(Id, claimed), claimed);
                return transaction;
            },
            JobRows.Options, cancellationToken).ConfigureAwait(false);
        return written?.Committed;
    }

    private static Guid ToGuid(OperationId id)
    {
        Span<byte> bytes = stackalloc byte[16];
        BinaryPrimitives.WriteUInt128BigEndian(bytes, new UInt128(id.High, id.Low));
        return new Guid(bytes, bigEndian: true);
    }
}
