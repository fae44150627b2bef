using CsCheck;
using NUnit.Framework;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Tests.Mvcc;

/// <summary>Compares scans that skip fully deleted (vacant) ranges with scans that do not.</summary>
internal sealed class VacantRangeTests
{
    private static byte[] Key(int number) => [(byte)'q', (byte)(number >> 8), (byte)number];

    private static byte[] EngineKey(int number)
    {
        byte[] key = new byte[MvccKey.BytesMax(3)];
        return key[..MvccKey.WriteVersion(key, Key(number), new(1))];
    }

    private static void Write(
        IStorageEngine engine, VacantRanges vacant, ulong at, IEnumerable<(int Number, VersionHeader Header)> versions,
        Action? beforeEngine = null, Action? afterEngine = null)
    {
        StorageBatch batch = new();
        byte[] key = new byte[MvccKey.BytesMax(3)], value = new byte[VersionHeader.BytesMax + 1];
        foreach ((int number, VersionHeader header) in versions)
        {
            int valueBytes = header.Write(value);
            batch.Put(
                key.AsSpan(0, MvccKey.WriteVersion(key, Key(number), new(at))),
                value.AsSpan(0, header.IsDeleted ? valueBytes : valueBytes + 1));
        }

        vacant.BeginGroup(batch.Encoded);
        beforeEngine?.Invoke();
        engine.WriteAsync(batch, StorageDurability.Buffered).AsTask().GetAwaiter().GetResult();
        afterEngine?.Invoke();
        vacant.EndGroup(batch.Encoded);
    }

    private static bool Survey(IStorageEngine engine, VacantRanges vacant, int from, ulong now, Action? meanwhile = null)
    {
        VacantRanges.Survey survey = vacant.BeginSurvey();
        byte[] start = EngineKey(from)[..^MvccKey.SuffixBytes];
        VacantRange found = VacancySurvey.Walk(engine, start, vacant.StartOfNext(start), new(now), VacantRanges.RangeKeysMax, out _);
        meanwhile?.Invoke();
        return vacant.EndSurvey(survey, found);
    }

    private static List<int> Scan(IStorageEngine engine, VacantRange[]? vacant, ulong readAt, bool reverse, out bool steppedOverMany)
    {
        using MvccCursor cursor = new(engine, KeyRange.All, new(readAt), reverse, snapshot: null, vacant);
        List<int> seen = [];
        while (cursor.MoveNext())
            seen.Add((cursor.Key[1] << 8) | cursor.Key[2]);
        steppedOverMany = cursor.UnknownVacancy is not null;
        return seen;
    }

    [Test]
    public void A_deleted_range_is_skipped_in_one_step_and_stays_visible_to_historical_reads([Values] bool reverse)
    {
        VacantRanges vacant = new(new ExpiredValues());
        using IDisposable held = Own(out IStorageEngine engine);
        Write(engine, vacant, 10, Enumerable.Range(0, 20_000).Select(static i => (i, default(VersionHeader))));
        Write(engine, vacant, 20, Enumerable.Range(0, 19_999).Select(static i => (i, new VersionHeader { IsDeleted = true })));
        Assert.That(Scan(engine, vacant.Ranges, 20, reverse, out bool steppedOverMany), Is.EqualTo(new[] { 19_999 }));
        Assert.That(steppedOverMany, Is.True, "nobody has looked yet");
        for (int from = 0; from < 19_999; from += VacantRanges.RangeKeysMax)
            Assert.That(Survey(engine, vacant, from, 20), Is.True);
        Assert.That(Scan(engine, vacant.Ranges, 20, reverse, out steppedOverMany), Is.EqualTo(new[] { 19_999 }));
        Assert.That(steppedOverMany, Is.False);
        Assert.That(Scan(engine, vacant.Ranges, 19, reverse, out _), Has.Count.EqualTo(20_000));
    }

    [Test]
    public void A_value_written_during_a_survey_is_seen_whenever_the_survey_began([Values(0, 1, 2, 3)] int began)
    {
        VacantRanges vacant = new(new ExpiredValues());
        using IDisposable held = Own(out IStorageEngine engine);
        Write(engine, vacant, 10, Enumerable.Range(0, 1_000).Select(static i => (i, new VersionHeader { IsDeleted = true })));
        VacantRanges.Survey? survey = null;
        VacantRange? found = null;
        void Look()
        {
            survey = vacant.BeginSurvey();
            found = VacancySurvey.Walk(engine, EngineKey(0)[..^MvccKey.SuffixBytes], end: null, new(20), VacantRanges.RangeKeysMax, out _);
        }

        if (began == 0)
            Look();
        Write(engine, vacant, 20, [(500, default)], () =>
        {
            if (began != 1)
                return;
            Look();
            Assert.That(vacant.EndSurvey(survey!, found!), Is.False, "the group is not in the engine yet");
            Look();
        }, () =>
        {
            if (began == 2)
                Look();
        });
        if (began == 3)
            Look();
        Assert.That(vacant.EndSurvey(survey!, found!), Is.True);
        Assert.That(vacant.Ranges, Is.Not.Empty);
        Assert.That(Scan(engine, vacant.Ranges, 20, reverse: false, out _), Is.EqualTo(new[] { 500 }));
    }

    [Category("Slow")]
    [Test]
    public async Task A_scan_racing_the_end_of_a_survey_sees_the_values_written_during_it()
    {
        VacantRanges vacant = new(new ExpiredValues());
        using IDisposable held = Own(out IStorageEngine engine);
        Write(engine, vacant, 10, Enumerable.Range(0, 4_000).Select(static i => (i, new VersionHeader { IsDeleted = true })));
        for (ulong at = 20; at < 220; at += 2)
        {
            // Repeat the same few keys many times, so that removing them from the range takes long.
            IEnumerable<int> numbers = Enumerable.Repeat(3_000, 4_000).Append(500);
            using ManualResetEventSlim watches = new();
            Task<VacantRange[]> first = Task.Factory.StartNew(
                () =>
                {
                    watches.Set();
                    VacantRange[] ranges;
                    while ((ranges = vacant.Ranges).Length == 0)
                        Thread.SpinWait(1);
                    return ranges;
                },
                CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
            watches.Wait();
            Survey(engine, vacant, 0, at, () => Write(engine, vacant, at, numbers.Select(static i => (i, default(VersionHeader)))));
            Assert.That(Scan(engine, await first, at, reverse: false, out _), Is.EqualTo(new[] { 500, 3_000 }));
            Write(engine, vacant, at + 1, [(500, new() { IsDeleted = true }), (3_000, new() { IsDeleted = true })]);
            vacant.Clear();
        }
    }

    [Test]
    public void A_range_that_puts_have_split_is_whole_again_when_their_keys_are_deleted()
    {
        VacantRanges vacant = new(new ExpiredValues());
        using IDisposable held = Own(out IStorageEngine engine);
        VersionHeader deleted = new() { IsDeleted = true };
        Write(engine, vacant, 10, Enumerable.Range(0, 2_000).Select(i => (2 * i, deleted)));
        Survey(engine, vacant, 0, 10);
        for (int number = 101; number < 4_000; number += 100)
        {
            Write(engine, vacant, 20, [(number, default)]);
            Write(engine, vacant, 30, [(number, deleted)]);
            while (vacant.TryTakePlace(out _))
                Survey(engine, vacant, number, 30);
        }

        Assert.That(vacant.Ranges, Has.Length.EqualTo(1));
        Assert.That(vacant.Ranges[0].Contains(EngineKey(0)) && vacant.Ranges[0].Contains(EngineKey(3_998)));
    }

    private readonly record struct Step(int Kind, int From, int Count);

    [Category("Slow")]
    [Test]
    public void Scans_return_the_same_rows_with_and_without_vacant_ranges() =>
        Gen.Select(Gen.Int[0, 5], Gen.Int[0, 900], Gen.Int[1, 300], static (kind, from, count) => new Step(kind, from, count)).Array[1, 40].Sample(steps =>
        {
            VacantRanges vacant = new(new ExpiredValues());
            using IDisposable held = Own(out IStorageEngine engine);
            ulong now = 0;
            foreach (Step step in steps)
            {
                now += 10;
                ulong expiry = now + 15;
                IEnumerable<int> keys = Enumerable.Range(step.From, step.Count);
                if (step.Kind == 0)
                    Write(engine, vacant, now, keys.Where(static i => i % 37 == 0).Select(static i => (i, default(VersionHeader))));
                else if (step.Kind == 1)
                    Write(engine, vacant, now, keys.Select(i => (i, new VersionHeader { Expiry = new(expiry) })));
                else if (step.Kind <= 3)
                    Write(engine, vacant, now, keys.Select(static i => (i, new VersionHeader { IsDeleted = true })));
                else
                    Survey(engine, vacant, step.From, now);
                for (int back = 0; back < 3; back++)
                {
                    ulong readAt = now - (ulong)Math.Min(5 * back, (int)now);
                    foreach (bool reverse in (bool[])[false, true])
                        Assert.That(
                            Scan(engine, vacant.Ranges, readAt, reverse, out _),
                            Is.EqualTo(Scan(engine, vacant: null, readAt, reverse, out _)), $"at {readAt} of {now}");
                }

                VacantRange[] ranges = vacant.Ranges;
                for (int i = 1; i < ranges.Length; i++)
                    Assert.That(ranges[i - 1].End.AsSpan().SequenceCompareTo(ranges[i].Start), Is.LessThanOrEqualTo(0));
            }
        }, iter: 60);

    [Test]
    public void The_number_of_ranges_is_bounded_and_the_remaining_ones_are_correct()
    {
        VacantRanges vacant = new(new ExpiredValues());
        using IDisposable held = Own(out IStorageEngine engine);
        for (int part = 0; part < 1_500; part++)
        {
            int from = part * 40;
            Write(engine, vacant, 10, Enumerable.Range(from, 39).Select(static i => (i, new VersionHeader { IsDeleted = true })).Append((from + 39, default)));
            Survey(engine, vacant, from, 10);
        }

        Assert.That(vacant.Ranges, Has.Length.InRange(100, 1_024));
        Assert.That(Scan(engine, vacant.Ranges, 10, reverse: false, out _), Has.Count.EqualTo(1_500));
    }

    [Test]
    public void A_vacant_range_below_the_history_limit_is_collected_once()
    {
        VacantRanges vacant = new(new ExpiredValues());
        using IDisposable held = Own(out IStorageEngine engine);
        Write(engine, vacant, 10, Enumerable.Range(0, 6_000).Select(static i => (i, new VersionHeader { IsDeleted = true })));
        Write(engine, vacant, 20, Enumerable.Range(6_000, 6_000).Select(static i => (i, new VersionHeader { IsDeleted = true })));
        for (int from = 0; from < 12_000; from += VacantRanges.RangeKeysMax)
            Survey(engine, vacant, from, 20);
        Assert.That(vacant.TakeCollectable(new(9), keysMin: 100), Is.Null);
        KeyRange? early = vacant.TakeCollectable(new(10), keysMin: 100), late = vacant.TakeCollectable(new(20), keysMin: 100);
        Assert.That(
            (early!.Value.Contains(EngineKey(0)), early.Value.Contains(EngineKey(4_000)), early.Value.Contains(EngineKey(6_000))),
            Is.EqualTo((true, true, false)));
        Assert.That(late!.Value.Contains(EngineKey(11_999)), Is.True);
        Assert.That(vacant.TakeCollectable(new(30), keysMin: 100), Is.Null);
        Assert.That(Scan(engine, vacant.Ranges, 20, reverse: false, out bool steppedOverMany), Is.Empty);
        Assert.That(steppedOverMany, Is.False);
    }

    private static EngineOwner Own(out IStorageEngine engine)
    {
        EngineOwner owner = new();
        engine = owner.Engine;
        return owner;
    }

    private sealed class EngineOwner : IDisposable
    {
        public IStorageEngine Engine { get; } = StorageEngines.InMemory()
            .OpenAsync(new StorageEngineContext { VersionSuffixBytes = MvccKey.SuffixBytes }).AsTask().GetAwaiter().GetResult();

        public void Dispose() => Engine.DisposeAsync().AsTask().GetAwaiter().GetResult();
    }
}
