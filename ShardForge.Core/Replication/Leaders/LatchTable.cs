using System.Runtime.CompilerServices;
using ShardForge.Common;

namespace ShardForge.Replication.Leaders;

/// <summary>A hash table from key hashes to latch holders, with open addressing and linear probing. Not thread-safe.</summary>
/// <remarks>
/// A large write looks up a thousand hashes in a table that has left the CPU cache. Here a lookup touches one cache line, which can be
/// prefetched; in a <see cref="Dictionary{TKey, TValue}"/> it touches two, and the second depends on the first.
/// </remarks>
internal sealed class LatchTable
{
    // A table that has grown beyond PlacesKeptMax releases its memory when it becomes empty.
    private const int FirstPlaces = 64, PlacesKeptMax = 64 * 1024;

    private const int Ahead = 8;

    private (ulong Hash, object? Value)[] _places = new (ulong, object?)[FirstPlaces];
    private int _count;

    public int Count => _count;

    /// <summary>The value for a hash, or null.</summary>
    public object? this[ulong hash] => _places[Find(hash)].Value;

    /// <summary>Prefetches the slot of a hash a few positions after <paramref name="at"/>, for a loop over the hashes.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public unsafe void PrefetchAhead(ReadOnlySpan<ulong> hashes, int at)
    {
        if (at + Ahead < hashes.Length)
            Prefetch.Line(Unsafe.AsPointer(ref _places[HomeOf(hashes[at + Ahead])].Hash));
    }

    /// <summary>Adds a value for a hash, unless the hash already has one.</summary>
    /// <returns>A reference to the hash's value, valid until the table next changes.</returns>
    public ref object? GetOrAdd(ulong hash, object value)
    {
        if (2 * _count >= _places.Length)
            Grow();
        ref (ulong Hash, object? Value) place = ref _places[Find(hash)];
        if (place.Value is null)
            (place.Hash, place.Value, _count) = (hash, value, _count + 1);
        return ref place.Value;
    }

    /// <returns>The removed value, or null if the hash had none.</returns>
    public object? Remove(ulong hash)
    {
        (ulong Hash, object? Value)[] places = _places;
        int hole = Find(hash), mask = places.Length - 1;
        if (places[hole].Value is not { } removed)
            return null;

        // Backward-shift deletion: entries that probed past the hole move back, or a search would stop before reaching them.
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

    // Returns the hash's slot, or the free slot where it would be inserted.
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
