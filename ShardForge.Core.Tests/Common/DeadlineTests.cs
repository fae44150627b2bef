using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;

namespace ShardForge.Tests.Common;

/// <summary>A deadline makes its token late, and that changes nothing about when it ends.</summary>
public sealed class DeadlineTests
{
    [Test]
    public void Its_time_counts_from_its_start([Values(0, 6, 10)] int secondsBeforeToken)
    {
        FakeTimeProvider time = new();
        using Deadline deadline = new(TimeSpan.FromSeconds(10), time, CancellationToken.None);
        time.Advance(TimeSpan.FromSeconds(secondsBeforeToken));
        Assert.That(deadline.Token.IsCancellationRequested, Is.EqualTo(secondsBeforeToken == 10));
        time.Advance(TimeSpan.FromSeconds(10 - secondsBeforeToken));
        Assert.That(deadline.Token.IsCancellationRequested, Is.True);
    }

    [Test]
    public void A_caller_who_has_cancelled_before_counts()
    {
        using Deadline deadline = Deadline.WithoutLimit(new CancellationToken(canceled: true), CancellationToken.None);
        Assert.That(deadline.Token.IsCancellationRequested, Is.True);
    }

    [Test]
    public void It_has_no_token_after_its_end()
    {
        Deadline deadline = Deadline.WithoutLimit(CancellationToken.None, CancellationToken.None);
        deadline.Dispose();
        Assert.That(() => deadline.Token, Throws.TypeOf<ObjectDisposedException>());
    }
}
