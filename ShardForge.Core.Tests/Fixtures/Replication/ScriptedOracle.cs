using ShardForge.Replication;

namespace ShardForge.Tests.Replication;

/// <summary>A timestamp oracle whose responses a script can delay. Every timestamp is greater than the one before.</summary>
internal sealed class ScriptedOracle
{
    private readonly Lock _gate = new();
    private readonly List<Asking> _asking = [];

    /// <summary>The highest timestamp issued so far.</summary>
    public Timestamp Last { get; private set; }

    /// <summary>Whether requests wait for a call of <see cref="Answer"/>.</summary>
    public bool Holds { get; set; }

    /// <summary>
    /// Whether the timestamp of a delayed response is chosen when the request arrives, instead of when the response is released.
    /// </summary>
    public bool ChoosesWhenAsked { get; set; }

    public int AskingCount
    {
        get
        {
            lock (_gate)
                return _asking.Count;
        }
    }

    /// <summary>Makes the next timestamp at least <paramref name="next"/>.</summary>
    public void AdvanceTo(Timestamp next)
    {
        lock (_gate)
            Last = Timestamp.Later(Last, next.Previous);
    }

    /// <summary>Answers waiting requests in the order of their arrival.</summary>
    /// <param name="count">The number of requests, or null for all.</param>
    public void Answer(int? count = null)
    {
        for (; count is null or > 0 && AskingCount > 0; count--)
        {
            if (AskingCount == 0)
                return;
            AnswerOne(place: 0);
        }
    }

    /// <summary>Answers one waiting request.</summary>
    /// <param name="place">The position of the request in the order of arrival, counted from 0.</param>
    public void AnswerOne(int place)
    {
        Asking asking;
        Timestamp timestamp;
        lock (_gate)
        {
            asking = _asking[place];
            _asking.RemoveAt(place);
            timestamp = asking.Chosen ?? TakeLocked();
        }

        asking.Source.Learn(timestamp);
        asking.Answer.TrySetResult(timestamp);
    }

    /// <summary>Issues a timestamp immediately, ahead of any waiting request.</summary>
    public Timestamp Take()
    {
        lock (_gate)
            return TakeLocked();
    }

    public ITimestampSource CreateSource() => new ScriptedTimestampSource(this);

    internal ValueTask<Timestamp> NextAsync(ScriptedTimestampSource source, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        TaskCompletionSource<Timestamp> answer = new();
        lock (_gate)
        {
            if (!Holds)
            {
                source.Learn(TakeLocked());
                return new(Last);
            }

            _asking.Add(new Asking(source, answer, ChoosesWhenAsked ? TakeLocked() : null));
        }

        return new(answer.Task.WaitAsync(cancellationToken));
    }

    private Timestamp TakeLocked() => Last = Last.Next;

    private sealed record Asking(ScriptedTimestampSource Source, TaskCompletionSource<Timestamp> Answer, Timestamp? Chosen);
}

/// <summary>One node's client of a <see cref="ScriptedOracle"/>.</summary>
internal sealed class ScriptedTimestampSource(ScriptedOracle oracle) : ITimestampSource
{
    private ulong _lastKnown;

    public Timestamp LastKnown => new(Interlocked.Read(ref _lastKnown));

    public ValueTask<Timestamp> NextAsync(CancellationToken cancellationToken) => oracle.NextAsync(this, cancellationToken);

    public void Learn(Timestamp timestamp)
    {
        // Responses can arrive out of order.
        ulong known = Interlocked.Read(ref _lastKnown);
        while (known < timestamp.Value && Interlocked.CompareExchange(ref _lastKnown, timestamp.Value, known) is { } seen && seen != known)
            known = seen;
    }
}
