using System.Numerics;

namespace ShardForge.Sql.Types;

/// <summary>
/// The generator behind <c>random()</c>. It uses PostgreSQL's algorithm, so <c>setseed</c> produces the same sequence as there.
/// </summary>
/// <remarks>The algorithm is xoroshiro128** by Blackman and Vigna, seeded with splitmix64.</remarks>
internal sealed class SessionRandom : Random
{
    private ulong _first;
    private ulong _second;

    public SessionRandom(ulong seed) => Restart(seed);

    /// <summary>Implements <c>setseed</c>. <paramref name="seed"/> is between -1 and 1.</summary>
    public void Restart(double seed) => Restart((ulong)(long)(((1L << 52) - 1) * seed));

    private void Restart(ulong seed)
    {
        _first = Split(ref seed);
        _second = Split(ref seed);
    }

    private static ulong Split(ref ulong state)
    {
        ulong value = state += 0x9E3779B97F4A7C15;
        value = (value ^ (value >> 30)) * 0xBF58476D1CE4E5B9;
        value = (value ^ (value >> 27)) * 0x94D049BB133111EB;
        return value ^ (value >> 31);
    }

    private ulong Next64()
    {
        ulong first = _first;
        ulong mixed = _second ^ first;
        ulong value = BitOperations.RotateLeft(first * 5, 7) * 9;
        _first = BitOperations.RotateLeft(first, 24) ^ mixed ^ (mixed << 16);
        _second = BitOperations.RotateLeft(mixed, 37);
        return value;
    }

    public override double NextDouble() => (Next64() >> 12) * Math.Pow(2, -52);

    protected override double Sample() => NextDouble();
}
