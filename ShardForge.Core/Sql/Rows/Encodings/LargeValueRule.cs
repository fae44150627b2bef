using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>Decides which values a writer stores apart from their rows. By default all stay in their rows.</summary>
/// <param name="KeyBytesMax">The length of the longest key whose row can have chunks.</param>
internal readonly record struct LargeValueRule(int KeyBytesMax)
{
    public static LargeValueRule Of(TransactionContext context) =>
        context.StoresAsRelease03 || context.Limits.ValueBytesMax < LargeValue.ChunkBytes ? default
            : new(context.Limits.KeyBytesMax - LargeValue.ExtraKeyBytes);
}

/// <summary>The values that are moved out of a row while it is encoded.</summary>
internal sealed class MovedValues(LargeValueRule rule) : List<MovedValue>
{
    /// <summary>Returns this list, or null if the row with that key has to keep all its values.</summary>
    public MovedValues? For(byte[] key) => key.Length <= rule.KeyBytesMax ? this : null;

    public static int InlineBytesMaxOf(SqlType type) =>
        type.Format is EmbeddingFormat ? LargeValue.InlineVectorBytesMax : LargeValue.InlineBytesMax;
}
