using ShardForge.Common;

namespace ShardForge.Tests.Common;

internal sealed class AdmissionPolicyTests
{
    private static readonly TimeSpan s_second = TimeSpan.FromSeconds(1), s_step = TimeSpan.FromMilliseconds(100);

    private static AdmissionPolicy Shedding()
    {
        AdmissionPolicy policy = new();
        for (int i = 0; i < AdmissionPolicy.GiveUpsMin; i++)
            policy.NoteGiveUp(now: default, after: s_second);
        return policy;
    }

    [Test]
    public void A_full_CPU_alone_sheds_nothing_and_leaves_the_usual_places()
    {
        AdmissionPolicy policy = new();
        for (TimeSpan now = default; now < 60 * s_second; now += s_step)
        {
            policy.NoteLag(s_second);
            policy.Review(now, hasWaiters: true);
        }

        Assert.That((policy.IsShedding, policy.Limit), Is.EqualTo((false, AdmissionPolicy.UsualLimit)));
    }

    [Test]
    public void Places_are_added_while_requests_wait_and_threads_are_free()
    {
        AdmissionPolicy policy = new();
        for (int i = 0; i < 3; i++)
            policy.Review(i * s_step, hasWaiters: true);
        Assert.That(policy.Limit, Is.EqualTo(AdmissionPolicy.LimitMax));
    }

    [Test]
    public void A_few_clients_that_give_up_among_many_that_get_answers_shed_nothing()
    {
        AdmissionPolicy policy = new();
        for (int i = 0; i < 10_000; i++)
        {
            TimeSpan now = TimeSpan.FromMilliseconds(i);
            if (i % 50 == 0)
                policy.NoteGiveUp(now, after: s_second);
            policy.NoteAnswer(now, now, isNew: true);
        }

        Assert.That(policy.IsShedding, Is.False);
    }

    // A client process with a hundred open transactions is killed. In an overload, the clients go on giving up.
    [TestCase(100, 0, false)]
    [TestCase(1_000, 0, true)]
    [TestCase(100, 5, true)]
    public void Clients_that_leave_together_are_weighed_against_the_answers_just_before(int clients, int quietSeconds, bool sheds)
    {
        for (int end = 4_000; end < 6_000; end += 100)
        {
            AdmissionPolicy policy = new();
            TimeSpan now = default;
            for (int i = 0; i < 2 * end; i++)
            {
                now = TimeSpan.FromMilliseconds(i / 2);
                policy.NoteAnswer(now, now, isNew: true);
            }

            for (int i = 0; i < clients; i++)
                policy.NoteGiveUp(now + (quietSeconds * s_second), after: s_step);
            Assert.That(policy.IsShedding, Is.EqualTo(sheds), $"after {end} ms");
        }
    }

    [Test]
    public void Early_refusals_end_first_and_then_the_shedding()
    {
        AdmissionPolicy policy = Shedding();
        Assert.That(policy.WaitMax(s_second), Is.EqualTo(s_second / 2));
        policy.Review(11 * s_second, hasWaiters: false);
        Assert.That((policy.IsShedding, policy.WaitMax(11 * s_second)), Is.EqualTo((true, 10 * s_second)));
        policy.Review(15 * s_second, hasWaiters: false);
        Assert.That((policy.IsShedding, policy.Limit), Is.EqualTo((false, AdmissionPolicy.UsualLimit)));
    }

    // A statement takes the time of the link, or of all that run together if that is longer.
    [TestCase(1_000, 2)]
    [TestCase(50, 2)]
    [TestCase(1_000, 200)]
    public void While_shedding_the_places_use_the_capacity_and_answers_come_in_time(int perSecond, int linkMilliseconds)
    {
        AdmissionPolicy policy = Shedding();
        TimeSpan took = default;
        for (TimeSpan now = s_second; now < 9 * s_second; now += s_step)
        {
            double statements = (double)policy.Limit / AdmissionPolicy.StatementWeight;
            took = TimeSpan.FromMilliseconds(Math.Max(linkMilliseconds, 1000 * statements / perSecond));
            for (int i = 0; i < 5; i++)
                policy.NoteAnswer(now, now - took, isNew: true);
            policy.Review(now, hasWaiters: true);
        }

        Assert.That(policy.Limit / AdmissionPolicy.StatementWeight / took.TotalSeconds, Is.GreaterThan(0.9 * perSecond));
        Assert.That(took, Is.LessThan(s_second / 2));
    }
}
