using ShardForge.Backup.Runs;
using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;

namespace ShardForge.Backup.Restore;

/// <summary>Writes the rows of a backup into the cluster, one SSTable at a time. Not thread-safe.</summary>
internal sealed class RestoreWriter(TransactionContext context, RestoreScope scope, ProgressReport progress, long? keysExpected)
{
    // These retries outlast a leader election. A longer outage fails the call, and the next call resumes the restore.
    private const int FailuresMax = 3;
    private static readonly Backoff s_retries = new(TimeSpan.FromMilliseconds(500), TimeSpan.FromSeconds(5));

    public long Keys { get; private set; }

    public long Bytes { get; private set; }

    /// <summary>Whether any of the <see cref="Keys"/> was a tombstone or had expired.</summary>
    public bool HasDeletes { get; private set; }

    /// <summary>Whether any user key was written.</summary>
    public bool HasUserKeys { get; private set; }

    /// <summary>Writes the rows, and completes when all are acknowledged. After a transient error they are enumerated again.</summary>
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

    // The restore's notice has already raised the feature level to one that supports expiry and namespaces.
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
