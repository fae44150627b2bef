using System.Collections.Immutable;
using System.Text;
using ShardForge.Storage;

namespace ShardForge.Tests.Simulation;

/// <summary>The keys of one writer of an engine, after some of its writes. Each character of a text is one byte.</summary>
internal sealed record EngineState(ImmutableSortedDictionary<string, (string Value, long Expiry)> Entries)
{
    public static EngineState Empty() => new(ImmutableSortedDictionary.Create<string, (string, long)>(StringComparer.Ordinal));

    public static byte[] Bytes(string text) => Encoding.Latin1.GetBytes(text);

    public static string Text(ReadOnlySpan<byte> bytes) => Encoding.Latin1.GetString(bytes);

    public static List<(string Key, string Value)> Read(IStorageEngine engine, KeyRange range)
    {
        List<(string, string)> found = [];
        using IStorageIterator iterator = engine.Scan(range);
        while (iterator.MoveNext())
            found.Add((Text(iterator.Key), Text(iterator.Value)));
        return found;
    }

    /// <summary>Puts a value, or deletes the key if that is null.</summary>
    public EngineState With(string key, string? value, long expiry) =>
        new(value is null ? Entries.Remove(key) : Entries.SetItem(key, (value, expiry)));

    public EngineState Without(string start, string end) => new(Entries.RemoveRange(
        Entries.Keys.Where(key => string.CompareOrdinal(key, start) >= 0 && string.CompareOrdinal(key, end) < 0).ToList()));

    public string? Get(string key, long now) =>
        Entries.TryGetValue(key, out (string Value, long Expiry) entry) && entry.Expiry > now ? entry.Value : null;

    public IEnumerable<(string Key, string Value)> At(long now) =>
        Entries.Where(each => each.Value.Expiry > now).Select(static each => (each.Key, each.Value.Value));
}

/// <summary>The states that one writer's keys may have after a crash. An engine recovers a prefix of its writes.</summary>
internal sealed class EngineHistory
{
    // The first one is durable. The last one may be that of a write which has not ended.
    private readonly List<EngineState> _states = [EngineState.Empty()];

    // The first state that a kill cannot take away.
    private int _logged;

    public EngineState Present => _states[^1];

    public void Begin(EngineState next) => _states.Add(next);

    /// <summary>Takes back the last write, of which the engine has said that nothing was written.</summary>
    public void Refuse() => _states.RemoveAt(_states.Count - 1);

    public void NoteLogged() => _logged = _states.Count - 1;

    public void NoteDurable()
    {
        _states.RemoveRange(0, _states.Count - 1);
        _logged = 0;
    }

    public void NotePowerCut() => _logged = 0;

    /// <summary>Checks what an engine has recovered, and goes on from there.</summary>
    public void Recover(List<(string Key, string Value)> found, long now)
    {
        int last = _states.FindLastIndex(state => state.At(now).SequenceEqual(found));
        if (last < _logged)
        {
            IEnumerable<(string Key, string Value)> due = _states[_logged].At(now);
            Report.Fail($"The engine has none of the states {_logged} to {_states.Count - 1} of a writer, but {last}. The first " +
                $"has other values for {string.Join(' ', due.Except(found).Concat(found.Except(due)).Select(static each => each.Key))}.");
        }

        _states.RemoveRange(last + 1, _states.Count - last - 1);
        _logged = last;
    }
}
