using System.Collections.Concurrent;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>
/// Tracks values that are each written at most once, and checks the feed against them: an acknowledged value appears exactly once, and a
/// value that was not written never appears.
/// </summary>
internal sealed class WrittenValues
{
    private readonly ConcurrentDictionary<string, Outcome> _outcomes = new(StringComparer.Ordinal);
    private readonly HashSet<string> _delivered = new(StringComparer.Ordinal);

    public int Count => _outcomes.Count;

    public void Add(string value, Outcome outcome) =>
        Assert.That(_outcomes.TryAdd(value, outcome), $"{value} is written twice by the test");

    public void OnCommitted(string key, string value) =>
        Assert.That(_delivered.Add($"{key}={value}"), $"{key}={value} was committed twice");

    /// <param name="keysOf">The keys that a value was written to.</param>
    public void Check(Func<string, string[]> keysOf)
    {
        foreach ((string value, Outcome outcome) in _outcomes)
        {
            int delivered = keysOf(value).Count(key => _delivered.Contains($"{key}={value}"));
            if (outcome == Outcome.Done)
                Assert.That(delivered, Is.EqualTo(keysOf(value).Length), $"{value} was acknowledged, and is not in the feed");
            else if (outcome == Outcome.NotDone)
                Assert.That(delivered, Is.Zero, $"{value} was told to be not written, and is in the feed");
            else
                Assert.That(delivered, Is.EqualTo(0).Or.EqualTo(keysOf(value).Length), $"half of {value}");
        }
    }
}
