namespace ShardForge.Benchmarks.Sql.Growth;

/// <summary>Updates of random rows that follow from a seed, so that a check can work out what they have left.</summary>
internal readonly record struct UpdateRound(int Count, int Seed)
{
    /// <summary>The rows in the order of their updates, each with the first byte of its new body.</summary>
    public IEnumerable<(int Id, byte Stamp)> Pick(int rows)
    {
        Random random = new(Seed);
        for (int i = 0; i < Count; i++)
            yield return (random.Next(rows), (byte)random.Next(256));
    }
}
