namespace ShardForge.Tests.Simulation;

/// <summary>Choices that consecutive seeds share out, like cards from a deck that is shuffled when it is used up.</summary>
/// <remarks>With independent choices, thirty seeds miss a third of thirty workloads, and take others three times.</remarks>
internal static class Deck
{
    /// <summary>Returns the cards of one turn. A card can be among them twice.</summary>
    public static T[] Deal<T>(IReadOnlyList<T> cards, int turn, int count = 1) => [.. Enumerable.Range(0, count).Select(i =>
    {
        (long round, long place) = Math.DivRem(((long)turn * count) + i, cards.Count);
        return new Dice(new Dice((ulong)((round << 8) + cards.Count)).Next()).Some(cards, cards.Count)[place];
    })];

    /// <summary>Returns a deck in which a heavy card comes a few times, and each other one with a weight once.</summary>
    public static T[] Of<T>(IEnumerable<T> cards, Func<T, int> weight) =>
        [.. cards.SelectMany(card => Enumerable.Repeat(card, (weight(card) + 2) / 3))];
}
