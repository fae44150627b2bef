using Google.Protobuf;
using ShardForge.TiKv.Calls;
using ShardForge.TiKv.Driver;
using ShardForge.TiKv.Protocol;

namespace ShardForge.TiKv.Store;

/// <summary>Carries out RawKV commands on the cluster's keys. <see cref="CommandRunner"/> turns the exceptions into answers.</summary>
internal sealed class RawStore(ShardForgeCluster node, CallDeadline deadline, ScanSplits splits)
{
    private const ulong TtlSecondsMax = 36_500UL * 24 * 60 * 60;
    private const int FirstPageKeys = 16, PageKeysMax = 1024, PageBytes = 4 * 1024 * 1024;

    /// <summary>How long an unknown outcome is investigated. The Go client repeats a request that is unanswered for 30 seconds.</summary>
    private static readonly TimeSpan s_outcomeLimit = TimeSpan.FromSeconds(20);

    private static readonly TimeSpan s_outcomePause = TimeSpan.FromMilliseconds(50);
    private static readonly TransactionOptions s_snapshot = new() { Timeout = TimeSpan.FromMinutes(5) };

    public async ValueTask<RawGetResponse> GetAsync(KeyRequest request, Command command) =>
        await node.GetAsync(request.Key.Memory, options: null, command.Token).ConfigureAwait(false) is { } value
            ? new() { Value = Answer(value, command) } : new() { NotFound = true };

    /// <summary>Returns the pairs of the keys that exist, from one snapshot.</summary>
    /// <remarks>The size of each page follows the values seen so far, so that an answer that is too large is not read whole.</remarks>
    public async ValueTask<PairsResponse> BatchGetAsync(KeysRequest request, Command command)
    {
        PairsResponse response = new();
        ShardForgeTransaction snapshot = await node.BeginTransactionAsync(s_snapshot, command.Token).ConfigureAwait(false);
        await using (snapshot.ConfigureAwait(false))
        {
            for (int at = 0, count = FirstPageKeys, largest = 1; at < request.Keys.Count;)
            {
                ReadOnlyMemory<byte>[] keys = [.. request.Keys.Skip(at).Take(count).Select(static key => key.Memory)];
                foreach (byte[]? value in await snapshot.GetManyAsync(keys, command.Token).ConfigureAwait(false))
                {
                    ByteString key = request.Keys[at++];
                    if (value is null)
                        continue;
                    command.ReserveAnswer(key.Length + value.Length);
                    response.Pairs.Add(new KvPair { Key = key, Value = UnsafeByteOperations.UnsafeWrap(value) });
                    largest = Math.Max(largest, value.Length);
                }

                count = Math.Clamp(PageBytes / largest, 1, Math.Min(8 * count, PageKeysMax));
            }
        }

        return response;
    }

    /// <summary>Returns the seconds that are left, rounded up so that only a value without a TTL has 0.</summary>
    public async ValueTask<RawGetKeyTtlResponse> GetKeyTtlAsync(KeyRequest request, Command command)
    {
        byte[] successor = [.. request.Key.Span, 0];
        IAsyncEnumerable<ScanEntry> found =
            node.ScanEntriesAsync(KeyRange.Between(request.Key.Memory, successor), options: null, command.Token);
        if (await found.ToListAsync(command.Token).ConfigureAwait(false) is not [ScanEntry entry])
            return new() { NotFound = true };
        if (entry.ExpiresAt is not { } expiry)
            return new();
        DateTimeOffset now = (await node.GetFeedPositionAsync(command.Token).ConfigureAwait(false)).Timestamp.Time;
        return new() { Ttl = (ulong)Math.Max(1, Math.Ceiling((expiry - now).TotalSeconds)) };
    }

    public async ValueTask<PairsResponse> ScanAsync(RawScanRequest request, Command command)
    {
        PairsResponse response = new();
        KeyRange range = Regions.Clip(ToRange(request.StartKey, request.EndKey, request.Reverse), request.Context?.RegionId ?? 0, splits);
        try
        {
            ScanOptions options = ToOptions(request.Limit, request.Reverse);
            await ReadAsync(node, range, options, request.KeyOnly, response, command).ConfigureAwait(false);
            return response;
        }
        catch (LimitExceededException error) when (response.Pairs.Count > 0 && !request.Reverse && command.IsFromJava)
        {
            // A quarter of the answer stays free for keys that are added later.
            splits.SplitAfter(response.Pairs[3 * (response.Pairs.Count - 1) / 4].Key);
            throw new ShardUnavailableException("The region was split, because it does not fit into one answer.", error);
        }
    }

    /// <summary>Scans several ranges at one snapshot. A range without an end key ends where the next one starts.</summary>
    public async ValueTask<PairsResponse> BatchScanAsync(RawBatchScanRequest request, Command command)
    {
        PairsResponse response = new();
        ShardForgeTransaction snapshot = await node.BeginTransactionAsync(s_snapshot, command.Token).ConfigureAwait(false);
        await using (snapshot.ConfigureAwait(false))
        {
            ScanOptions options = ToOptions(request.EachLimit, request.Reverse);
            for (int i = 0; i < request.Ranges.Count; i++)
            {
                RawRange given = request.Ranges[i];
                ByteString end = given.EndKey.IsEmpty && i + 1 < request.Ranges.Count ? request.Ranges[i + 1].StartKey : given.EndKey;
                KeyRange range = ToRange(given.StartKey, end, request.Reverse);
                if (range.IsEmpty && !end.IsEmpty)
                    throw new ArgumentException($"Range {i + 1} of the batch scan does not end after its start.");
                await ReadAsync(snapshot, range, options, request.KeyOnly, response, command).ConfigureAwait(false);
            }
        }

        return response;
    }

    public async ValueTask<RawChecksumResponse> ChecksumAsync(RawChecksumRequest request, Command command)
    {
        if (request.Algorithm != 0)
            throw new ArgumentException($"There is no checksum algorithm {request.Algorithm}.");
        RawChecksumResponse response = new();
        foreach (RawRange range in request.Ranges)
        {
            await foreach ((byte[] key, byte[] value) in
                node.ScanAsync(Regions.ToRange(range.StartKey, range.EndKey), options: null, command.Token).ConfigureAwait(false))
            {
                response.Checksum ^= Crc64Xz.Append(Crc64Xz.Append(0, key), value);
                response.TotalKvs++;
                response.TotalBytes += (ulong)(key.Length + value.Length);
            }
        }

        return response;
    }

    public ValueTask<WriteResponse> PutAsync(RawPutRequest request, Command command) =>
        AwaitWriteAsync(node.PutAsync(request.Key.Memory, request.Value.Memory, ToOptions(request.Ttl), command.Token), command);

    public ValueTask<WriteResponse> DeleteAsync(KeyRequest request, Command command) =>
        AwaitWriteAsync(node.DeleteAsync(request.Key.Memory, options: null, command.Token), command);

    public ValueTask<WriteResponse> BatchPutAsync(RawBatchPutRequest request, Command command)
    {
        if (request.Ttls.Count > 1 && request.Ttls.Count != request.Pairs.Count)
            throw new NotSupportedException($"There are {request.Pairs.Count} pairs and {request.Ttls.Count} TTLs. Nothing was written.");
        WriteBatch batch = new();
        foreach ((int at, KvPair pair) in request.Pairs.Index())
        {
            ulong ttl = request.Ttls.Count == 0 ? request.Ttl : request.Ttls[Math.Min(at, request.Ttls.Count - 1)];
            if (ToOptions(ttl)?.TimeToLive is { } life)
                batch.Put(pair.Key.Memory, pair.Value.Memory, life);
            else
                batch.Put(pair.Key.Memory, pair.Value.Memory);
        }

        return AwaitWriteAsync(node.WriteAsync(batch, command.Token), command);
    }

    public ValueTask<WriteResponse> BatchDeleteAsync(KeysRequest request, Command command)
    {
        WriteBatch batch = new();
        foreach (ByteString key in request.Keys)
            batch.Delete(key.Memory);
        return AwaitWriteAsync(node.WriteAsync(batch, command.Token), command);
    }

    /// <remarks>A large range is deleted in parts, so the outcome of one part would say nothing about the command.</remarks>
    public async ValueTask<WriteResponse> DeleteRangeAsync(RawDeleteRangeRequest request, Command command)
    {
        await node.DeleteRangeAsync(Regions.ToRange(request.StartKey, request.EndKey), command.Token).ConfigureAwait(false);
        return new();
    }

    /// <summary>Writes or deletes a key if it has the expected value, and otherwise returns the value that it has.</summary>
    /// <remarks>
    /// Suppose a swap from 5 to 6 commits, and the client repeats it because it got no answer. The second attempt finds 6 and reports a
    /// mismatch, so the application counts again from 6 to 7. To prevent that, the answer is sent before the client's deadline, even if it
    /// has to be "unknown", and a request that the client marks as repeated never gets a mismatch.
    /// </remarks>
    public async ValueTask<RawCasResponse> CompareAndSwapAsync(RawCasRequest request, Command command)
    {
        byte[]? expected = request.PreviousNotExist ? null : request.PreviousValue.ToByteArray();
        using CallDeadline.Patience patience = deadline.EndEarlier(command.Call, s_outcomeLimit);
        while (!await TrySwapAsync(request, expected, patience.Token).ConfigureAwait(false))
        {
            // The node does not say which value it found. If the key has the expected value again by now, the swap is tried again.
            byte[]? found = await node.GetAsync(request.Key.Memory, options: null, command.Token).ConfigureAwait(false);
            if (found is null ? expected is null : expected is not null && found.AsSpan().SequenceEqual(expected))
                continue;
            if (request.Context is { IsRetryRequest: true })
                throw new OutcomeUnknownException("The key does not have the expected value, but an earlier attempt may have changed it.");
            return found is null ? new() { PreviousNotExist = true } : new() { PreviousValue = Answer(found, command) };
        }

        return new()
        {
            Succeed = true,
            PreviousNotExist = expected is null,
            PreviousValue = expected is null ? ByteString.Empty : request.PreviousValue,
        };
    }

    private static ByteString Answer(byte[] value, Command command)
    {
        command.ReserveAnswer(value.Length);
        return UnsafeByteOperations.UnsafeWrap(value);
    }

    private static KeyRange ToRange(ByteString start, ByteString end, bool isReverse) =>
        isReverse ? KeyRange.Between(end.Memory, start.Memory) : Regions.ToRange(start, end);

    private static ScanOptions ToOptions(uint limit, bool isReverse) =>
        new() { Limit = (int)Math.Min(limit, int.MaxValue), Reverse = isReverse };

    private static WriteOptions? ToOptions(ulong ttlSeconds) => ttlSeconds switch
    {
        0 => null,
        <= TtlSecondsMax => new() { TimeToLive = TimeSpan.FromSeconds((long)ttlSeconds) },
        _ => throw new NotSupportedException($"A TTL of {ttlSeconds:N0} seconds is over the limit of 36,500 days. Nothing was written."),
    };

    private static async ValueTask ReadAsync(
        IKeyValueStore store, KeyRange range, ScanOptions options, bool isKeyOnly, PairsResponse response, Command command)
    {
        await foreach ((byte[] key, byte[] stored) in store.ScanAsync(range, options, command.Token).ConfigureAwait(false))
        {
            byte[] value = isKeyOnly ? [] : stored;
            command.ReserveAnswer(key.Length + value.Length);
            response.Pairs.Add(new KvPair { Key = UnsafeByteOperations.UnsafeWrap(key), Value = UnsafeByteOperations.UnsafeWrap(value) });
        }
    }

    private async ValueTask<WriteResponse> AwaitWriteAsync(ValueTask write, Command command)
    {
        try
        {
            await write.ConfigureAwait(false);
        }
        catch (OutcomeUnknownException unknown)
        {
            using CallDeadline.Patience patience = deadline.EndEarlier(command.Call, s_outcomeLimit);
            if (!await ResolveAsync(unknown, patience.Token).ConfigureAwait(false))
                throw new ShardUnavailableException("The write was not answered in time, and was cancelled. Nothing was written.", unknown);
        }

        return new();
    }

    /// <summary>Returns whether the write has committed. If it has not, it never will.</summary>
    /// <exception cref="OutcomeUnknownException">That could not be determined in time.</exception>
    private async Task<bool> ResolveAsync(OutcomeUnknownException unknown, CancellationToken patience)
    {
        while (!patience.IsCancellationRequested)
        {
            try
            {
                return await unknown.ResolveAsync(patience).ConfigureAwait(false);
            }
            catch (ShardForgeException error) when (error.IsTransient)
            {
                await Task.Delay(s_outcomePause, deadline.Time, patience).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
            catch (Exception)
            {
                // Any other error, such as that of a stopped node, would be taken to mean that nothing was written.
                break;
            }
        }

        throw new OutcomeUnknownException(unknown.Message, unknown);
    }

    private async ValueTask<bool> TrySwapAsync(RawCasRequest request, byte[]? expected, CancellationToken patience)
    {
        (byte[]? value, WriteOptions? options) = request.Delete ? default : (request.Value.ToByteArray(), ToOptions(request.Ttl));
        try
        {
            return await node.CompareAndSetAsync(request.Key.Memory, expected, value, options, patience).ConfigureAwait(false);
        }
        catch (OutcomeUnknownException unknown)
        {
            return await ResolveAsync(unknown, patience).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            throw new OutcomeUnknownException("The compare-and-swap did not finish in time. It may or may not have happened.", error);
        }
    }
}
