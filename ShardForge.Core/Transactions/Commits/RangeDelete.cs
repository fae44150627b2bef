using ShardForge.Common;
using ShardForge.Replication.Protocol;

namespace ShardForge.Transactions.Commits;

/// <summary>
/// Deletes a stream of keys: atomically if they fit into one batch, and otherwise through <see cref="BulkWrites"/>. Used once.
/// </summary>
internal sealed class RangeDelete(TransactionContext context)
{
    private readonly List<KeyWrite> _few = [];
    private long _fewBytes;

    /// <returns>The number of keys deleted.</returns>
    public async ValueTask<long> RunAsync(IAsyncEnumerable<byte[]> keys, CancellationToken cancellationToken)
    {
        BulkWrites? many = null;
        try
        {
            await foreach (byte[] key in keys.ConfigureAwait(false))
            {
                if (many is null && _few.Count < BulkWrites.LargePartKeys && _fewBytes < BulkWrites.LargePartBytes)
                {
                    _few.Add(new KeyWrite(key, null));
                    _fewBytes += key.Length;
                    continue;
                }

                if (many is null)
                {
                    many = new BulkWrites(context);
                    foreach (KeyWrite write in _few)
                        await many.AddAsync(write, cancellationToken).ConfigureAwait(false);
                }

                await many.AddAsync(new KeyWrite(key, null), cancellationToken).ConfigureAwait(false);
            }

            if (many is null)
                return await DeleteFewAsync(cancellationToken).ConfigureAwait(false);
            await many.FlushAsync(cancellationToken).ConfigureAwait(false);
            return many.Written;
        }
        finally
        {
            if (many is not null)
                await many.EndAsync().ConfigureAwait(false);
        }
    }

    private async ValueTask<long> DeleteFewAsync(CancellationToken cancellationToken)
    {
        if (_few.Count == 0)
            return 0;
        using Deadline deadline = context.StartDeadline(cancellationToken);
        using AdmissionTicket? ticket = await context.Gate.EnterAsync(AdmissionKind.Internal, _fewBytes, deadline).ConfigureAwait(false);
        await BatchCommit.RunAsync(context, [.. _few], deadline.Remaining, cancellationToken).ConfigureAwait(false);
        return _few.Count;
    }
}
