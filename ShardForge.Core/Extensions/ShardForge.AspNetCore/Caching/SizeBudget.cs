using System.Buffers.Binary;

namespace ShardForge.AspNetCore.Caching;

/// <summary>Keeps the responses that all copies of an application have stored within the output cache's <c>SizeLimit</c>.</summary>
/// <remarks>
/// <code>
/// {cache}/value/{databases}/{application}/size/{key}    bytes:8 time:8    is written before its response, and deleted after it
/// </code>
/// A copy adds up these records, and deletes the oldest responses until a twentieth of the limit is free. It may then store that much
/// before it counts again. So the copies share no counter, a restart forgets nothing, and each further copy adds at most its twentieth.
/// A record and its response are separate writes, because a purge would have to wait for the commit record of a batch across shards.
/// </remarks>
internal sealed class SizeBudget(SharedKeys keys, TaggedStore store, long limit) : IDisposable
{
    private const int RecordBytes = 2 * sizeof(long), Shares = 20, DeletesAtOnce = 256;

    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(5);

    private readonly string _path = $"{store.ValuesPath}size/";
    private readonly SemaphoreSlim _gate = new(1);
    private long _allowance, _writing;

    /// <summary>Stores a response, unless no room can be made for it soon. Then it deletes the response that the key had.</summary>
    public async Task StoreAsync(Guid key, byte[] stored, TimeSpan lifetime, CancellationToken cancellationToken)
    {
        long bytes = stored.Length + RecordBytes;
        if (bytes > limit || !await TryReserveAsync(key, bytes, cancellationToken).ConfigureAwait(false))
        {
            await DeleteAsync(key, cancellationToken).ConfigureAwait(false);
            return;
        }

        try
        {
            byte[] record = new byte[RecordBytes];
            BinaryPrimitives.WriteInt64LittleEndian(record, bytes);
            BinaryPrimitives.WriteInt64LittleEndian(record.AsSpan(sizeof(long)), keys.Time.GetUtcNow().UtcTicks);
            await keys.WriteAsync(new WriteBatch().Put(KeyOfRecord(key), record, lifetime), cancellationToken).ConfigureAwait(false);
            await keys.WriteAsync(new WriteBatch().Put(store.KeyOfValue(key), stored, lifetime), cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            Interlocked.Add(ref _writing, -bytes);
        }
    }

    public void Dispose() => _gate.Dispose();

    private async Task<bool> TryReserveAsync(Guid key, long bytes, CancellationToken cancellationToken)
    {
        if (!await _gate.WaitAsync(s_patience, cancellationToken).ConfigureAwait(false))
            return false;
        try
        {
            if (bytes > _allowance)
                _allowance = await MakeRoomAsync(key, Math.Max(bytes, limit / Shares)).ConfigureAwait(false);
            if (bytes > _allowance)
                return false;
            _allowance -= bytes;
            Interlocked.Add(ref _writing, bytes);
            return true;
        }
        finally
        {
            _gate.Release();
        }
    }

    // The count serves many requests, so it goes on when the one that has begun it is aborted.
    private async Task<long> MakeRoomAsync(Guid replaced, long wanted)
    {
        // The scan may miss the writes of this copy that are under way.
        long free = limit - Interlocked.Read(ref _writing);
        PriorityQueue<(Guid Key, long Bytes), long> oldest = new();
        await keys.ScanAsync(_path, (key, record) =>
        {
            (Guid Key, long Bytes) response = (TaggedStore.HashIn(key), BinaryPrimitives.ReadInt64LittleEndian(record));
            if (response.Key == replaced)
                return;
            free -= response.Bytes;
            oldest.Enqueue(response, BinaryPrimitives.ReadInt64LittleEndian(record.AsSpan(sizeof(long))));
        }, CancellationToken.None).ConfigureAwait(false);

        while (free < wanted && oldest.Count > 0)
        {
            List<Task> deletes = [];
            while (free < wanted && deletes.Count < DeletesAtOnce && oldest.TryDequeue(out (Guid Key, long Bytes) response, out _))
            {
                deletes.Add(DeleteAsync(response.Key, CancellationToken.None));
                free += response.Bytes;
            }

            await Task.WhenAll(deletes).ConfigureAwait(false);
        }

        return Math.Min(free, wanted);
    }

    private async Task DeleteAsync(Guid key, CancellationToken cancellationToken)
    {
        await keys.WriteAsync(new WriteBatch().Delete(store.KeyOfValue(key)), cancellationToken).ConfigureAwait(false);
        await keys.WriteAsync(new WriteBatch().Delete(KeyOfRecord(key)), cancellationToken).ConfigureAwait(false);
    }

    private byte[] KeyOfRecord(Guid key) => keys.KeyOf($"{_path}{key:N}");
}
