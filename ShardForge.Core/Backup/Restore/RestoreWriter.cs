using ShardForge.Backup.Runs;
using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;

namespace ShardForge.Backup.Restore;

/// <summary>Writes the rows of a backup's tables into the cluster, one table at a time. One caller.</summary>
internal sealed class RestoreWriter(TransactionContext context, RestoreScope scope, ProgressReport progress, long? keysExpected)
{
    // A leader that is lost is back long before that. What is not costs the call, and the next one goes on.
    private const int FailuresMax = 3;
    private static readonly Backoff s_retries = new(TimeSpan.FromMilliseconds(500), TimeSpan.FromSeconds(5));

    public long Keys { get; private set; }

    public long Bytes { get; private set; }

    /// <summary>Some of <see cref="Keys"/> were deleted, or have expired.</summary>
    public bool HasDeletes { get; private set; }

    /// <summary>One of the user's keys was among them.</summary>
    public bool HasUserKeys { get; private set; }

    /// <summary>All rows are acknowledged when the task ends. They are enumerated again after an error that may pass.</summary>
    public async Task WriteAsync(IEnumerable<VersionRow> rows, CancellationToken cancellationToken)
    {
        (long, long) before = (Keys, Bytes);
        for (int failures = 1; ; failures++)
        {
            try
            {
                await WriteOnceAsync(rows, cancellationToken).ConfigureAwait(false);
                return;
            }
            catch (ShardForgeException error) when (failures <= FailuresMax && IsTransient(error))
            {
                context.ThrowIfDisposed();
                (Keys, Bytes) = before;
                await s_retries.WaitAsync(failures, context.TimeProvider, cancellationToken).ConfigureAwait(false);
            }
        }
    }

    private static bool IsTransient(ShardForgeException error) =>
        error is OutcomeUnknownException or ShardUnavailableException or OverloadedException { Reason: not OverloadReason.DiskFull };

    private async Task WriteOnceAsync(IEnumerable<VersionRow> rows, CancellationToken cancellationToken)
    {
        BulkWrites writes = new(context) { PartsInFlightMax = 16, PartKeysMax = 1_000, PartBytesMax = 128 * 1024 };
        try
        {
            foreach (VersionRow row in rows)
            {
                if (scope.Place(row.Key) is not { } key)
                    continue;
                Keys++;
                Bytes += row.Key.Length + row.Value.Length;
                HasUserKeys |= !NamespaceKey.IsReserved(key);
                await writes.AddAsync(WriteOf(key, row), cancellationToken).ConfigureAwait(false);
                progress.Tell(Keys, Bytes, keysExpected);
            }

            await writes.FlushAsync(cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            await writes.EndAsync().ConfigureAwait(false);
        }
    }

    // The restore's notice has raised the feature level to one that knows expiry and name spaces.
    private KeyWrite WriteOf(byte[] key, VersionRow row)
    {
        if (row.Version.IsDeleted)
            return Delete(key);
        if (row.Version.Expiry.IsZero)
            return new KeyWrite(key, row.Value);
        long life = row.Version.Expiry.Milliseconds - context.Timestamps.LastKnown.Milliseconds;
        return life > 0 ? new KeyWrite(key, row.Value) { LifeMilliseconds = life } : Delete(key);
    }

    private KeyWrite Delete(byte[] key)
    {
        HasDeletes = true;
        return new KeyWrite(key, null);
    }
}
