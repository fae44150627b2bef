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
    public async Task In_real_time_it_rings_when_its_own_time_is_over([Values(1, 3_600_000)] int millisecondsOfLastOne)
    {
        using (Deadline last = new(TimeSpan.FromMilliseconds(millisecondsOfLastOne), TimeProvider.System, CancellationToken.None))
            Assert.That(last.Token.CanBeCanceled, Is.True);

        using Deadline deadline = new(TimeSpan.FromMilliseconds(80), TimeProvider.System, CancellationToken.None);
        TaskCompletionSource<TimeSpan> left = new(TaskCreationOptions.RunContinuationsAsynchronously);
        await using CancellationTokenRegistration ringing = deadline.Token.Register(() => left.SetResult(deadline.Remaining));
        Assert.That(await left.Task.WaitAsync(TimeSpan.FromMinutes(1)), Is.EqualTo(TimeSpan.Zero));
    }

    [Test]
    public void The_caller_of_an_earlier_one_does_not_end_it([Values] bool cancelsInTime)
    {
        using CancellationTokenSource caller = new();
        using (Deadline last = Deadline.WithoutLimit(caller.Token, CancellationToken.None))
        {
            CancellationToken token = last.Token;
            if (cancelsInTime)
                caller.Cancel();
            Assert.That(token.IsCancellationRequested, Is.EqualTo(cancelsInTime));
        }

        using Deadline deadline = Deadline.WithoutLimit(CancellationToken.None, CancellationToken.None);
        CancellationToken next = deadline.Token;
        caller.Cancel();
        Assert.That(next.IsCancellationRequested, Is.False);
    }

    [Test]
    public void It_has_no_token_after_its_end()
    {
        Deadline deadline = Deadline.WithoutLimit(CancellationToken.None, CancellationToken.None);
        deadline.Dispose();
        Assert.That(() => deadline.Token, Throws.TypeOf<ObjectDisposedException>());
    }
}
