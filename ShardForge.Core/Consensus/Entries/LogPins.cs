using System.Diagnostics;

namespace ShardForge.Consensus.Entries;

/// <summary>The requests to keep a replica's log after an index, by name. The class is thread-safe.</summary>
internal sealed class LogPins(RaftGroup group)
{
    private readonly Lock _gate = new();
    private readonly Dictionary<string, Pin> _pins = new(StringComparer.Ordinal);

    /// <summary>Keeps the entries after an index. An existing pin of that name is moved.</summary>
    /// <param name="name">The pin's name.</param>
    /// <param name="index">The last entry that may be dropped.</param>
    /// <param name="kind">Where the entries are kept, and for whom.</param>
    /// <param name="until">The <see cref="Stopwatch"/> time at which the pin expires. By default it lasts until it is ended.</param>
    public void Set(string name, LogIndex index, LogPinKind kind, long until = long.MaxValue)
    {
        lock (_gate)
            _pins[name] = new(index.Value, until, kind);
    }

    /// <summary>
    /// Lets a pin expire after a grace period. Whoever has got a copy still needs the entries after it, and sets the next pin meanwhile.
    /// </summary>
    public void End(string name)
    {
        long until = Stopwatch.GetTimestamp() + Ticks.Of(group.Node.ElectionTimeoutMax * 10);
        lock (_gate)
        {
            if (_pins.TryGetValue(name, out Pin pin) && pin.Until > until)
                _pins[name] = pin with { Until = until };
        }
    }

    /// <summary>The lowest pinned index of some kinds that is at least <paramref name="from"/>, or <see cref="long.MaxValue"/>.</summary>
    public long Lowest(LogPinKind kinds, long from = 0)
    {
        long lowest = long.MaxValue;
        lock (_gate)
        {
            foreach ((string name, Pin pin) in _pins)
            {
                if (pin.Until < Stopwatch.GetTimestamp())
                    _pins.Remove(name);        // Dictionary allows removal during enumeration
                else if ((pin.Kind & kinds) != LogPinKind.None && pin.Index >= from)
                    lowest = Math.Min(lowest, pin.Index);
            }
        }

        return lowest;
    }

    private readonly record struct Pin(long Index, long Until, LogPinKind Kind);
}

/// <summary>The kinds of a pin in <see cref="LogPins"/>.</summary>
[Flags]
internal enum LogPinKind
{
    None = 0,

    /// <summary>The entries stay in the node log, as they must for a moment while a snapshot is written.</summary>
    Firm = 1,

    /// <summary>The entries stay in the node log until it is too long, for a copy of this replica's own files (R65).</summary>
    Local = 2,

    /// <summary>This replica is bringing another up to date. The entries may move to the retained log, and all members keep them.</summary>
    Sending = 4,

    /// <summary>Another member has a pin of the kind <see cref="Sending"/>.</summary>
    Relayed = 8,

    /// <summary>Some replica is being brought up to date.</summary>
    CatchUp = Sending | Relayed,
}
