using System.Globalization;
using System.Text;
using NUnit.Framework;
using ShardForge.Consensus.Entries;

namespace ShardForge.Tests.Consensus;

/// <summary>
/// Table-driven tests of a leader's view of one follower. Each line has an event on the left and the resulting state on the right.
/// </summary>
/// <remarks><code>
/// log 9 4            the leader's log ends at 9, and 4 is committed
/// at 20              the time from here on; times are only compared
/// probed 4           an append that was sent alone was answered: the follower has everything up to 4
/// sent 9 100         what is next leaves, up to 9, in 100 bytes ("large": in several frames); "late 5 ..." begins with 5, whatever is next
/// acked 6            the follower has everything up to 6, durably
/// taken 8            the follower has taken up to 8, and not acknowledged it
/// lost, lost 200     something went wrong; only probes until 200
/// quiet 15           was nothing heard since 15 of what is in flight?
/// snapshot, end      a copy of the state is sent; it was installed or given up
/// </code>
/// The right side: state, what the follower has, and the entry with which the next message begins (nothing: there is nothing to send, or no
/// room for it).
/// </remarks>
internal sealed class FollowerProgressTests
{
    [Test]
    public void Entries_are_pipelined_and_the_commit_index_is_sent_separately_if_there_are_none() => Check("""
        log 9 4      | Probing 0
        probed 4     | Replicating 4, next 5
        sent 7 100   | Replicating 4, next 8
        sent 9 100   | Replicating 4
        log 9 6      | Replicating 4, next 10
        sent 9 0     | Replicating 4
        log 10 6     | Replicating 4, next 10
        """);

    [Test]
    public void Bytes_in_flight_are_bounded() => Check("""
        log 9 0        | Probing 0
        probed 0       | Replicating 0, next 1
        sent 1 524288  | Replicating 0, next 2
        sent 2 524288  | Replicating 0
        acked 1        | Replicating 1, next 3
        """);

    [Test]
    public void Nothing_is_sent_after_a_large_entry_until_it_is_acknowledged() => Check("""
        log 9 0              | Probing 0
        probed 0             | Replicating 0, next 1
        sent 1 100000 large  | Replicating 0
        acked 1              | Replicating 1, next 2
        """);

    [Test]
    public void Lost_entries_are_resent_after_a_probe_and_not_before_the_silence_timeout() => Check("""
        log 9 0      | Probing 0
        probed 0     | Replicating 0, next 1
        quiet 99     | no
        at 50        | Replicating 0, next 1
        sent 1 10    | Replicating 0, next 2
        at 60        | Replicating 0, next 2
        sent 2 10    | Replicating 0, next 3
        quiet 50     | no
        quiet 51     | yes
        at 80        | Replicating 0, next 3
        acked 1      | Replicating 1, next 3
        quiet 80     | no
        quiet 81     | yes
        lost 200     | Probing 1
        late 3 3 10  | Probing 1
        at 199       | Probing 1
        probed 1     | Probing 1
        at 200       | Probing 1
        probed 1     | Replicating 1, next 2
        """);

    [Test]
    public void A_follower_that_is_caught_up_or_making_progress_is_not_silent() => Check("""
        log 5 0      | Probing 0
        probed 0     | Replicating 0, next 1
        at 10        | Replicating 0, next 1
        sent 4 10    | Replicating 0, next 5
        at 20        | Replicating 0, next 5
        taken 2      | Replicating 0, next 5
        quiet 20     | no
        at 30        | Replicating 0, next 5
        taken 2      | Replicating 0, next 5
        quiet 21     | yes
        at 40        | Replicating 0, next 5
        taken 4      | Replicating 0, next 5
        at 50        | Replicating 0, next 5
        taken 4      | Replicating 0, next 5
        quiet 50     | no
        at 55        | Replicating 0, next 5
        sent 5 10    | Replicating 0
        at 60        | Replicating 0
        taken 4      | Replicating 0
        quiet 56     | yes
        """);

    [Test]
    public void Entries_that_arrived_another_way_are_not_resent_and_late_answers_undo_nothing() => Check("""
        log 9 0      | Probing 0
        probed 4     | Replicating 4, next 5
        acked 8      | Replicating 8, next 9
        acked 6      | Replicating 8, next 9
        late 5 9 10  | Replicating 8, next 9
        """);

    [Test]
    public void Nothing_else_is_sent_while_a_snapshot_is_in_transfer() => Check("""
        log 900 0    | Probing 0
        snapshot     | CatchingUp 0
        probed 0     | CatchingUp 0
        lost         | CatchingUp 0
        acked 800    | CatchingUp 800
        end          | Probing 800
        probed 800   | Replicating 800, next 801
        end          | Replicating 800, next 801
        snapshot     | CatchingUp 800
        end          | Probing 800
        """);

    private static void Check(string table)
    {
        FollowerProgress follower = new();
        LogIndex last = default, commit = default;
        long now = 1;
        StringBuilder actual = new();
        foreach (string line in table.Split('\n'))
        {
            string happens = line[..line.IndexOf('|', StringComparison.Ordinal)];
            string[] words = happens.Split(' ', StringSplitOptions.RemoveEmptyEntries);
            actual.Append(actual.Length == 0 ? "" : "\n").Append(happens).Append("| ").Append(Do(words));
        }

        Assert.That(actual.ToString(), Is.EqualTo(table));

        string Do(string[] words)
        {
            switch (words[0])
            {
                case "log":
                    (last, commit) = (new(Number(1)), new(Number(2)));
                    break;
                case "at":
                    now = Number(1);
                    break;
                case "probed":
                    follower.OnAcknowledged(new(Number(1)), now);
                    follower.TryReplicate(now);
                    break;
                case "sent":
                    Assert.That(follower.TryNext(last, commit, out LogIndex next));
                    Assert.That(follower.TrySend(next, new(Number(1)), (int)Number(2), isLarge: words.Length > 3, commit, now));
                    break;
                case "late":
                    Assert.That(follower.TrySend(new(Number(1)), new(Number(2)), (int)Number(3), isLarge: false, commit, now), Is.False);
                    break;
                case "acked":
                    follower.OnAcknowledged(new(Number(1)), now);
                    break;
                case "taken":
                    follower.OnReceived(new(Number(1)), now);
                    break;
                case "lost":
                    follower.Probe(words.Length > 1 ? Number(1) : 0);
                    break;
                case "quiet":
                    return follower.IsStalled(Number(1)) ? "yes" : "no";
                case "snapshot":
                    follower.BeginCatchUp();
                    break;
                case "end":
                    follower.EndCatchUp();
                    break;
                default:
                    throw new ArgumentException($"'{words[0]}' is nothing that happens to a follower.");
            }

            string sends = follower.TryNext(last, commit, out LogIndex first) ? $", next {first.Value}" : "";
            return $"{follower.State} {follower.Matched.Value}{sends}";

            long Number(int word) => long.Parse(words[word], CultureInfo.InvariantCulture);
        }
    }
}
