using ShardForge.Storage;

namespace ShardForge.Testing;

/// <summary>A storage engine violates the contract of <see cref="Storage.IStorageEngine"/>.</summary>
public sealed class ConformanceException : Exception
{
    internal ConformanceException(string caseName, int seed, string difference, Exception? innerException = null)
        : base($"{caseName}, seed {seed}: {difference}", innerException)
    {
        CaseName = caseName;
        Seed = seed;
        Difference = difference;
    }

    /// <summary>Name of the case that failed.</summary>
    public string CaseName { get; }

    /// <summary>The seed of the run. The same seed reproduces the same operations.</summary>
    public int Seed { get; }

    /// <summary>What was expected, and what the engine did.</summary>
    public string Difference { get; }
}
