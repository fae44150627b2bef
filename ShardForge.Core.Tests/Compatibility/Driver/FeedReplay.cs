namespace ShardForge.Tests.Compatibility;

/// <summary>Replays the change feed of one node on top of an initial scan, and finally compares the result with another scan.</summary>
internal sealed class FeedReplay
{
    private readonly ShardForgeCluster _node;
    private readonly SortedDictionary<string, string> _content;
    private readonly TaskCompletionSource<FeedPosition> _end = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Task _watching;
    private FeedPosition _position;

    private FeedReplay(ShardForgeCluster node, FeedPosition position, SortedDictionary<string, string> content)
    {
        _node = node;
        _position = position;
        _content = content;
        _watching = WatchToEndAsync();
    }

    public static async Task<FeedReplay> StartAsync(ShardForgeCluster node)
    {
        FeedPosition position = await Repeated.UntilDoneAsync(() => node.GetFeedPositionAsync().AsTask());
        return new FeedReplay(node, position, await ReadAsync(node, position));
    }

    public async Task StopAsync()
    {
        FeedPosition end = await Repeated.UntilDoneAsync(() => _node.GetFeedPositionAsync().AsTask());
        _end.SetResult(end);
        await _watching;
        SortedDictionary<string, string> found = await ReadAsync(_node, _position);
        if (!found.SequenceEqual(_content))
        {
            string differences = string.Join(", ", found.Except(_content).Concat(_content.Except(found)).Take(8));
            throw new InvalidOperationException(
                $"The feed through {_node.NodeId} came to another content at {_position} than a scan: {differences}");
        }
    }

    private async Task WatchToEndAsync()
    {
        while (!await Repeated.UntilDoneAsync(WatchAsync))
            await Task.Yield();
    }

    /// <summary>Watches from the position of the last applied change set.</summary>
    /// <returns>False if a transient error ended the watch after it had made progress.</returns>
    private async Task<bool> WatchAsync()
    {
        FeedPosition begin = _position;
        WatchOptions options = new() { ProgressInterval = TimeSpan.FromMilliseconds(100) };
        try
        {
            await foreach (ChangeSet set in _node.WatchAsync(KeyRange.All, begin, options))
            {
                foreach (KeyChange change in set.Changes)
                {
                    if (change.Value is null)
                        _content.Remove(SampleValue.Text(change.Key));
                    else
                        _content[SampleValue.Text(change.Key)] = SampleValue.Show(change.Value);
                }

                _position = set.Position;
                if (_end.Task.IsCompletedSuccessfully && _position >= await _end.Task)
                    return true;
            }
        }
        catch (ShardForgeException error) when (error.IsTransient && _position > begin)
        {
            return false;
        }

        throw new InvalidOperationException("The feed ended by itself.");
    }

    private static Task<SortedDictionary<string, string>> ReadAsync(ShardForgeCluster node, FeedPosition position) =>
        Repeated.UntilDoneAsync(async () =>
    {
        SortedDictionary<string, string> content = new(StringComparer.Ordinal);
        await foreach (KeyValuePair<byte[], byte[]> entry in node.ScanAsync(
            KeyRange.All, new ScanOptions { AtTimestamp = position.Timestamp }))
            content.Add(SampleValue.Text(entry.Key), SampleValue.Show(entry.Value));
        return content;
    });
}
