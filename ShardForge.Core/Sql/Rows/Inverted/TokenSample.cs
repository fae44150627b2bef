using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>The tokens that several rows of a small sample share. It tells whether a search is for something common.</summary>
/// <remarks>
/// Each token has a bit for every row that has it. So a query is evaluated on the sample, and tokens that occur together, like the
/// trigrams of one word, need not be assumed to be independent. Immutable.
/// </remarks>
internal sealed class TokenSample
{
    public const int RowsMax = 128;

    private const int TokensMax = 1_024, BytesMax = 64 * 1024;

    // A token's array header, the reference to it, and its bits.
    private const int BytesPerToken = 48;

    private readonly byte[][] _tokens;
    private readonly UInt128[] _rows;
    private readonly int _count;

    /// <summary>Collects the tokens of at most <see cref="RowsMax"/> rows.</summary>
    /// <param name="layout">The index.</param>
    /// <param name="rows">The rows, with all columns of the index.</param>
    public TokenSample(InvertedLayout layout, IReadOnlyList<SqlValue[]> rows)
    {
        SortedDictionary<byte[], UInt128> found = new(ByteOrder.Instance);
        for (; _count < rows.Count; _count++)
        {
            // The key of a row without its primary key leaves only the token after an entry's head.
            layout.AddEntries(rows[_count], layout.RowHead, (key, _) =>
            {
                byte[] token = key[layout.Head.Length..].ToArray();
                found[token] = found.GetValueOrDefault(token) | (UInt128.One << _count);
            });
        }

        int room = BytesMax;
        KeyValuePair<byte[], UInt128>[] common = [.. found.Where(static each => CountOf(each.Value) > 1)
            .OrderByDescending(static each => CountOf(each.Value)).Take(TokensMax)
            .TakeWhile(each => (room -= each.Key.Length + BytesPerToken) >= 0).OrderBy(static each => each.Key, ByteOrder.Instance)];
        Bytes = common.Sum(static each => each.Key.Length + BytesPerToken);
        (_tokens, _rows) = (Array.ConvertAll(common, static each => each.Key), Array.ConvertAll(common, static each => each.Value));
    }

    /// <summary>The estimated size in memory.</summary>
    public int Bytes { get; }

    /// <summary>Returns the fraction of the sample that satisfies a query. It is 0 for a query that needs a rare token.</summary>
    public double FractionOf(TokenQuery query) => Math.Min((double)CountOf(RowsOf(query)) / Math.Max(_count, 1), 1);

    private static int CountOf(UInt128 rows) => (int)UInt128.PopCount(rows);

    private UInt128 RowsOf(TokenQuery query)
    {
        switch (query)
        {
            case OneToken one:
                return Find(one.Token) is >= 0 and int at ? _rows[at] : UInt128.Zero;
            case TokenRange range:
                return _rows.Take(PlaceOf(range.End)).Skip(PlaceOf(range.Start)).Aggregate(UInt128.Zero, static (all, rows) => all | rows);
            default:
                return RowsOf((TokenGroup)query);
        }
    }

    private UInt128 RowsOf(TokenGroup group)
    {
        StackGuard.Check();
        int[] counts = new int[RowsMax];
        foreach (TokenQuery part in group.Parts)
        {
            for (UInt128 rows = RowsOf(part); rows != UInt128.Zero; rows &= rows - UInt128.One)
                counts[(int)UInt128.TrailingZeroCount(rows)]++;
        }

        return Enumerable.Range(0, RowsMax).Where(row => counts[row] >= group.Needed)
            .Aggregate(UInt128.Zero, static (all, row) => all | (UInt128.One << row));
    }

    private int Find(byte[] token) => Array.BinarySearch(_tokens, token, ByteOrder.Instance);

    private int PlaceOf(byte[] token) => Find(token) is var at && at >= 0 ? at : ~at;
}
