using ShardForge.Routing;

namespace ShardForge.Tests.Routing;

public sealed class KeyStridesTests
{
    [Test]
    public void Ranges_follow_each_other_a_little_less_than_a_page_apart()
    {
        KeyRange rest = KeyRange.Between(new byte[] { 7, 1, 200 }, new byte[] { 7, 2, 100 });
        List<KeyRange> ranges = KeyStrides.Divide([7, 1, 120], rest, count: 8);
        Assert.That(ranges.Select(static range => (256 * range.Start.Span[1]) + range.Start.Span[2]), Is.EqualTo(new[] { 456, 526, 596 }));
        Assert.That(ranges.Select(static range => range.End.ToArray()),
            Is.EqualTo(ranges.Skip(1).Select(static range => range.Start.ToArray()).Append(rest.End.ToArray())));
    }

    [TestCase(new byte[] { 255, 255, 200 })]
    [TestCase(new byte[] { 255, 255, 1, 0 })]
    public void A_stride_that_overflows_or_is_zero_divides_nothing(byte[] end) =>
        Assert.That(KeyStrides.Divide([255, 255, 1], KeyRange.From(end), count: 8), Has.Count.EqualTo(1));
}
