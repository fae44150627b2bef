using ShardForge.Mvcc;
using ShardForge.Storage;
using static ShardForge.Tests.Replication.ReplicaContents;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Mvcc;

/// <summary>Vacant ranges stay true when there are too many of them, or when a survey cannot be trusted.</summary>
internal sealed class VacantRangeLimitTests
{
    private readonly byte[][] _bounds = [.. Enumerable.Range(0, 2_100).Select(static i => Key(i)[..^MvccKey.SuffixBytes])];

    [Test]
    public void Too_many_adjacent_ranges_are_joined_and_keep_the_time_of_their_latest_delete()
    {
        VacantRanges vacant = new(new ExpiredValues());
        for (int i = 0; i <= 1_024; i++) Add(vacant, i, VacantRanges.RangeKeysMax);
        Assert.That(vacant.Ranges, Has.Length.LessThan(1_024));
        Assert.That(Enumerable.Range(0, 1_025).Where(i => Skips(vacant, i, readAt: (ulong)i)), Is.Empty);
        Assert.That(Enumerable.Range(0, 1_026).Where(i => !Skips(vacant, i, readAt: 5_000)), Is.EqualTo(new[] { 1_025 }));
    }

    [Test]
    public void Of_too_many_separate_ranges_the_large_ones_stay_and_no_key_between_them_is_skipped()
    {
        VacantRanges vacant = new(new ExpiredValues());
        for (int i = 0; i <= 1_024; i++) Add(vacant, 2 * i, 100 + i);
        Assert.That(vacant.Ranges, Has.Length.LessThan(1_024));
        Assert.That(Enumerable.Range(0, 1_025).Where(i => Skips(vacant, (2 * i) + 1, readAt: 5_000)), Is.Empty);
        Assert.That(Enumerable.Range(600, 425).All(i => Skips(vacant, 2 * i, readAt: 5_000)));
    }

    [Test]
    public void A_survey_is_discarded_if_the_engine_was_replaced_or_more_keys_were_put_than_it_can_track([Values] bool isReplaced)
    {
        VacantRanges vacant = new(new ExpiredValues());
        Add(vacant, 9, keyCount: 100);
        VacantRanges.Survey survey = vacant.BeginSurvey();
        StorageBatch batch = new();
        for (int i = 0; i < (isReplaced ? 0 : 4_200); i++) batch.Put(Key(10_000 - i), VersionValue("v"));
        vacant.BeginGroup(batch.Encoded);
        vacant.EndGroup(batch.Encoded);
        if (isReplaced) vacant.Clear();
        Assert.That(vacant.EndSurvey(survey, new VacantRange(_bounds[0], _bounds[5], new(1), 100)), Is.False);
        Assert.That((Skips(vacant, 1, readAt: 50), Skips(vacant, 9, readAt: 50)), Is.EqualTo((false, !isReplaced)));
    }

    private static byte[] Key(int number) => VersionKey(Bytes($"{number:D5}"), 1);

    private static bool Skips(VacantRanges vacant, int number, ulong readAt) =>
        VacantRange.TrySkip(vacant.Ranges, Key(number), new(readAt), reverse: false, out _);

    private void Add(VacantRanges vacant, int number, int keyCount) =>
        Assert.That(vacant.EndSurvey(vacant.BeginSurvey(), new(_bounds[number], _bounds[number + 1], new((ulong)number + 1), keyCount)));
}
