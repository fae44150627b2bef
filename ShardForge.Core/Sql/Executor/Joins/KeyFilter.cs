using System.Numerics;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>
/// The integers in one key column of a hash table, as a bitmap. The scan on the join's other side tests it before it decodes the rest of a
/// row. It may pass a value that the table lacks, and never rejects one that it has.
/// </summary>
internal sealed class KeyFilter
{
    // Keys within a narrow range get a bit each. Others are hashed, as in a Bloom filter with one function.
    private const int ExactBitsPerKeyMax = 64, ExactBitsMin = 1 << 20, HashedBitsPerKey = 16;

    private readonly ulong[] _words;
    private readonly long _lowest;
    private readonly ulong _factor = 1;
    private readonly int _shift;

    /// <summary>Builds the filter for a table that is in memory and not empty.</summary>
    public KeyFilter(JoinTable table, int column)
    {
        (_lowest, ulong span) = table.RangeOf(column);
        if (span >= (ulong)Math.Max((long)ExactBitsPerKeyMax * table.Count, ExactBitsMin))
        {
            span = BitOperations.RoundUpToPowerOf2((ulong)table.Count * HashedBitsPerKey) - 1;
            (_factor, _shift) = (0x9E37_79B9_7F4A_7C15, BitOperations.LeadingZeroCount(span));
        }

        _words = new ulong[(span >> 6) + 1];
        for (int i = 0; i < table.Count; i++)
        {
            if (table[i][column] is { IsNull: false } key && BitOf(key) is var bit)
                _words[bit >> 6] |= 1UL << (int)bit;
        }
    }

    /// <summary>Returns the condition that a slot passes the filter.</summary>
    public BoundExpression On(int slot) => new Test(this, new SlotValue(SqlTypes.Int8, TypeModifier.None, slot));

    private ulong BitOf(SqlValue key) => unchecked((ulong)(key.Integer - _lowest) * _factor) >> _shift;

    private sealed class Test(KeyFilter filter, SlotValue column) : BoundExpression(SqlTypes.Boolean)
    {
        private readonly int _slot = column.Slot;

        protected override IReadOnlyList<BoundExpression> Children { get; } = [column];

        public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
        {
            SqlValue key = row[_slot];
            (ulong bit, ulong[] words) = (filter.BitOf(key), filter._words);
            return SqlValue.From(!key.IsNull && bit >> 6 < (ulong)words.Length && ((words[bit >> 6] >> (int)bit) & 1) != 0);
        }
    }
}
