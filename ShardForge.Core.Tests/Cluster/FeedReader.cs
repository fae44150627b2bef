namespace ShardForge.Tests.Cluster;

/// <summary>Collects a change feed in the background. After a transient error it resumes from the last position.</summary>
internal sealed class FeedReader : IAsyncDisposable
{
    private readonly Lock _gate = new();
    private readonly CancellationTokenSource _stop = new();
    private readonly Func<ShardForgeCluster> _node;
    private readonly KeyRange _range;
    private readonly WatchOptions _options;
    private readonly List<ChangeSet> _sets = [];
    private readonly Task _reading;
    private FeedPosition _position;
    private Exception? _error;
    private bool _hasBegun;

    /// <param name="node">Returns the node to watch. It is called again after each error.</param>
    /// <param name="range">The keys to watch.</param>
    /// <param name="from">The start position.</param>
    /// <param name="interval">The interval between progress marks.</param>
    public FeedReader(Func<ShardForgeCluster> node, KeyRange range, FeedPosition from, TimeSpan? interval = null)
    {
        _node = node;
        _range = range;
        _position = from;
        _options = new WatchOptions { ProgressInterval = interval ?? TimeSpan.FromMilliseconds(20) };
        _reading = Task.Run(ReadAsync);
    }

    /// <summary>The position up to which <see cref="Sets"/> is complete.</summary>
    public FeedPosition Position
    {
        get
        {
            lock (_gate)
                return _hasBegun ? _position : FeedPosition.Beginning;
        }
    }

    /// <summary>The delivered change sets, without progress marks.</summary>
    public ChangeSet[] Sets
    {
        get
        {
            lock (_gate)
                return [.. _sets];
        }
    }

    public int Restarts { get; private set; }

    /// <summary>Waits for the first element and returns the position reached. This shows where a watch from "now" began.</summary>
    public async Task<FeedPosition> BegunAsync()
    {
        await TestData.UntilAsync(() => Look(() => _hasBegun), "the feed begins");
        return Position;
    }

    public async Task<ChangeSet[]> ReachAsync(FeedPosition position)
    {
        await TestData.UntilAsync(() => Look(() => _hasBegun && _position >= position), $"the feed reaches {position}");
        return Sets;
    }

    /// <summary>Formats change sets as text, such as <c>a=1,b=2 a=-</c> for a commit of two puts followed by a delete.</summary>
    public static string Show(IEnumerable<ChangeSet> sets) =>
        string.Join(" ", sets.Select(static set =>
            string.Join(",", set.Changes.Select(static change => $"{TestData.Text(change.Key)}={TestData.Text(change.Value) ?? "-"}"))));

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _reading;
        _stop.Dispose();
    }

    private T Look<T>(Func<T> look)
    {
        lock (_gate)
            return _error is null ? look() : throw new AssertionException($"the feed failed: {_error}");
    }

    private async Task ReadAsync()
    {
        while (!_stop.IsCancellationRequested)
        {
            try
            {
                FeedPosition from;
                lock (_gate)
                    from = _position;
                await foreach (ChangeSet set in _node().WatchAsync(_range, from, _options, _stop.Token))
                {
                    lock (_gate)
                    {
                        if (_hasBegun && (set.Position < _position || (set.Position == _position && !set.IsProgress)))
                            throw new AssertionException($"the feed went from {_position} to {set.Position}");
                        _hasBegun = true;
                        _position = set.Position;
                        if (!set.IsProgress)
                            _sets.Add(set);
                    }
                }

                throw new AssertionException("the feed ended by itself");
            }
            catch (OperationCanceledException) when (_stop.IsCancellationRequested)
            {
                return;
            }
            catch (Exception error) when (error is ObjectDisposedException or InvalidOperationException or ShardForgeException { IsTransient: true })
            {
                Restarts++;
                await Task.Delay(10, _stop.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
            catch (Exception error)
            {
                lock (_gate)
                    _error = error;
                return;
            }
        }
    }
}
