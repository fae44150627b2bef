using System.Runtime.CompilerServices;
using ShardForge.Common;

namespace ShardForge.Replication;

/// <summary>What stands on the hashes of keys: open addressing, linear probing. Not thread-safe.</summary>
/// <remarks>A large write comes with a thousand hashes to a table that has left the processor's cache. Here a hash has one line, which can
/// be fetched ahead; in a <see cref="Dictionary{TKey, TValue}"/> it has two, one found through the other.</remarks>
internal sealed class LatchTable
{
    // After a larger transaction the table gives its memory back.
    private const int FirstPlaces = 64, PlacesKeptMax = 64 * 1024;

    private const int Ahead = 8;

    private (ulong Hash, object? Value)[] _places = new (ulong, object?)[FirstPlaces];
    private int _count;

    /// <summary>Null: nothing.</summary>
    public object? this[ulong hash] => _places[Find(hash)].Value;

    /// <summary>For a walk over hashes that stands at one of them: has the place of a later one fetched.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public unsafe void PrefetchAhead(ulong[] hashes, int at)
    {
        if (at + Ahead < hashes.Length)
            Prefetch.Line(Unsafe.AsPointer(ref _places[HomeOf(hashes[at + Ahead])].Hash));
    }

    /// <summary>Puts a value on a hash that has none.</summary>
    /// <returns>The place of the hash's value, until the next change.</returns>
    public ref object? GetOrAdd(ulong hash, object value)
    {
        if (2 * _count >= _places.Length)
            Grow();
        ref (ulong Hash, object? Value) place = ref _places[Find(hash)];
        if (place.Value is null)
            (place.Hash, place.Value, _count) = (hash, value, _count + 1);
        return ref place.Value;
    }

    /// <returns>What stood on it; null: nothing.</returns>
    public object? Remove(ulong hash)
    {
        (ulong Hash, object? Value)[] places = _places;
        int hole = Find(hash), mask = places.Length - 1;
        if (places[hole].Value is not { } removed)
            return null;

        // Whatever was pushed past the hole moves back, or a search would end before it.
        for (int at = (hole + 1) & mask; places[at].Value is not null; at = (at + 1) & mask)
        {
            if (((at - HomeOf(places[at].Hash)) & mask) >= ((at - hole) & mask))
                (places[hole], hole) = (places[at], at);
        }

        places[hole].Value = null;
        if (--_count == 0 && places.Length > PlacesKeptMax)
            _places = new (ulong, object?)[FirstPlaces];
        return removed;
    }

    private int HomeOf(ulong hash) => (int)(hash >> 33) & (_places.Length - 1);

    // Its place, or the free one that it would get.
    private int Find(ulong hash)
    {
        (ulong Hash, object? Value)[] places = _places;
        int at = HomeOf(hash);
        while (places[at].Value is not null && places[at].Hash != hash)
            at = (at + 1) & (places.Length - 1);
        return at;
    }

    private void Grow()
    {
        (ulong Hash, object? Value)[] old = _places;
        _places = new (ulong, object?)[2 * old.Length];
        foreach ((ulong Hash, object? Value) place in old)
        {
            if (place.Value is not null)
                _places[Find(place.Hash)] = place;
        }
    }
}
