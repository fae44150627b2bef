using ShardForge.Common;

namespace ShardForge.Tests.Common;

public sealed class RadixSortTests
{
    [Test]
    public void Numbers_are_sorted_with_their_items(
        [Values(0, 100, 5_000)] int count, [Values(0UL, 1UL, 0xFFF000UL, 0x8000_0000_0F00_0001UL, ulong.MaxValue)] ulong differing)
    {
        Random random = new(count);
        ulong[] given = [.. Enumerable.Range(0, count)
            .Select(_ => (BitConverter.ToUInt64(random.GetItems<byte>([0, 1, 77, 128, 255], 8)) & differing) ^ 0x0123_4567_89AB_CDEF)];
        ulong[] numbers = [.. given];
        long[] places = [.. Enumerable.Range(0, count).Select(static place => (long)place)];
        RadixSort.Sort(numbers, places);
        Assert.That(numbers, Is.EqualTo(given.Order()));
        Assert.That(places.Select(place => given[place]), Is.EqualTo(numbers));
        Assert.That(places.Distinct().Count(), Is.EqualTo(count));
    }

    [Test]
    public void Nearly_ascending_or_descending_numbers_are_sorted([Values(1, -1)] int step, [Values(-1, 0, 2_500, 4_999)] int odd)
    {
        ulong[] given = [.. Enumerable.Range(0, 5_000).Select(i => (ulong)(i == odd ? 10_007 : 10_000 + (step * i)))], numbers = [.. given];
        long[] places = [.. Enumerable.Range(0, given.Length).Select(static place => (long)place)];
        RadixSort.Sort(numbers, places);
        Assert.That(numbers, Is.EqualTo(given.Order()));
        Assert.That(places.Select(place => given[place]), Is.EqualTo(numbers));
    }
}
