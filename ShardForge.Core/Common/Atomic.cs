using System.Numerics;

namespace ShardForge.Common;

/// <summary>Updates of a shared integer that <see cref="Interlocked"/> lacks.</summary>
internal static class Atomic
{
    /// <summary>Raises a number to a value. Returns false if it was at least that high already.</summary>
    public static bool Raise(ref long number, long value) => Raise(ref number, value, Volatile.Read(ref number));

    /// <inheritdoc cref="Raise(ref long, long)"/>
    public static bool Raise(ref ulong number, ulong value) => Raise(ref number, value, Volatile.Read(ref number));

    private static bool Raise<T>(ref T number, T value, T known) where T : IBinaryInteger<T>
    {
        while (known < value)
        {
            T found = Interlocked.CompareExchange(ref number, value, known);
            if (found == known)
                return true;
            known = found;
        }

        return false;
    }
}
