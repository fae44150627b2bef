namespace ShardForge.Tests.Simulation;

/// <summary>A seeded source of choices (SplitMix64).</summary>
internal sealed class Dice(ulong seed)
{
    private ulong _state = seed;

    public ulong Next()
    {
        ulong mixed = _state += 0x9E3779B97F4A7C15;
        mixed = (mixed ^ (mixed >> 30)) * 0xBF58476D1CE4E5B9;
        mixed = (mixed ^ (mixed >> 27)) * 0x94D049BB133111EB;
        return mixed ^ (mixed >> 31);
    }

    /// <summary>Returns independent dice, so that the choices of one part do not shift those of another.</summary>
    public Dice Split() => new(Next());

    public int Below(int limit) => (int)(Next() % (ulong)limit);

    /// <summary>Returns a number in a range that includes both ends.</summary>
    public int Between(int least, int most) => least + Below(most - least + 1);

    /// <summary>Returns true once in so many times, and never for zero.</summary>
    public bool OneIn(int count) => count > 0 && Below(count) == 0;

    public T Pick<T>(params IReadOnlyList<T> items) => items[Below(items.Count)];

    /// <summary>Returns up to so many different items, in a random order.</summary>
    public T[] Some<T>(IEnumerable<T> items, int count) => [.. items.OrderBy(_ => Next()).Take(count)];

    public TimeSpan Milliseconds(double least, double most) => FromMilliseconds(least + ((most - least) * Share()));

    /// <summary>Returns a time for which each order of magnitude is equally likely.</summary>
    public TimeSpan AnyScale(double leastMilliseconds, double mostMilliseconds) =>
        FromMilliseconds(Math.Round(leastMilliseconds * Math.Pow(mostMilliseconds / leastMilliseconds, Share()), 2));

    /// <summary>Returns letters that compress badly.</summary>
    public string Letters(int count) => string.Create(count, this, static (letters, dice) =>
    {
        foreach (ref char letter in letters)
            letter = (char)('a' + dice.Below(26));
    });

    private static TimeSpan FromMilliseconds(double time) => new((long)(time * TimeSpan.TicksPerMillisecond));

    private double Share() => (Next() >> 11) / (double)(1UL << 53);
}
