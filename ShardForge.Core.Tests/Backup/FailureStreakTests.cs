using ShardForge.Backup.Archive;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Backup;

/// <summary>Tests when an error of the archive becomes a health problem.</summary>
public sealed class FailureStreakTests
{
    [Test]
    public void An_error_is_reported_when_it_lasts_and_until_an_attempt_succeeds()
    {
        SkippingTime time = new();
        FailureStreak streak = new(time);
        streak.Note(new IOException("throttled"));
        time.Skip(60);
        streak.Note(new IOException("throttled"));
        Assert.That(streak.Lasting, Is.Null);
        streak.Note(new IOException("unreachable"));
        Assert.That(streak.Lasting, Is.EqualTo("unreachable"));
        streak.End();
        streak.Note(new IOException("throttled"));
        Assert.That(streak.Lasting, Is.Null);
        streak.Note(new ConfigurationException("Chain", "The chain belongs to another cluster."));
        Assert.That(streak.Lasting, Does.Contain("another cluster"));
    }
}
