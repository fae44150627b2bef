using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Partitions;

/// <summary>A decoded <see cref="BoundDatum"/>.</summary>
internal readonly record struct BoundValue(int Infinity, SqlValue Value);

/// <summary>Finds the partitions of one table for keys and for ranges of keys. Immutable, and built once per catalog version.</summary>
/// <remarks>
/// A place among the keys is written as a prefix of values that is followed by MINVALUE or MAXVALUE for all other columns. So the rows
/// with <c>a = 1 and b &lt; 5</c> lie between (1, MINVALUE) and (1, 5, MINVALUE), and those with <c>a = 1 and b = 5</c> between
/// (1, 5, MINVALUE) and (1, 5, MAXVALUE). The bound (1, 5) is the place (1, 5, MINVALUE).
/// </remarks>
internal sealed class PartitionMap
{
    private readonly BoundValue[][] _bounds;

    // For lists, every value except NULL in ascending order, with its partition.
    private readonly (SqlValue Value, int Partition)[] _listed = [];
    private readonly int _ofNull = -1;
    private readonly Func<SqlValue, long>[] _hashes = [];
    private readonly long[] _moduli = [];
    private readonly Dictionary<(long Modulus, long Remainder), int> _byRemainder = [];

    private PartitionMap(Table parent, IEnumerable<Table> partitions)
    {
        Parent = parent;
        Types = Array.ConvertAll(parent.Storage.KeyColumnsOf(parent.GetPartitionKey()), static column => column.Type);
        (Table Table, BoundValue[] Bound)[] sorted = [.. partitions.Select(each => (each, Decode(each.Bound)))
            .OrderBy(static each => each.Item2, Comparer<BoundValue[]>.Create(CompareBounds))];
        Partitions = Array.ConvertAll(sorted, static each => each.Table);
        _bounds = [.. sorted.Select(static each => each.Bound).Where(static bound => bound.Length > 0)];
        Default = _bounds.Length < sorted.Length ? _bounds.Length : -1;
        if (parent.Strategy == PartitionStrategy.List)
        {
            _listed = [.. _bounds.SelectMany(static (bound, i) => bound.Select(each => (each.Value, i)))
                .Where(static each => !each.Value.IsNull)
                    .OrderBy(static each => each.Value, Comparer<SqlValue>.Create(Types[0].Format.Compare))];
            _ofNull = Array.FindIndex(_bounds, static bound => Array.Exists(bound, static each => each.Value.IsNull));
        }
        else if (parent.Strategy == PartitionStrategy.Hash)
        {
            _hashes = Array.ConvertAll(Types, PartitionHash.For);
            _byRemainder = _bounds.Index().ToDictionary(static each => HashOf(each.Item), static each => each.Index);
            _moduli = [.. _byRemainder.Keys.Select(static each => each.Modulus).Distinct()];
        }
    }

    public Table Parent { get; }

    public SqlType[] Types { get; }

    /// <summary>The partitions in the order of their bounds. The default partition comes last.</summary>
    public Table[] Partitions { get; }

    /// <summary>The position of the default partition, or -1.</summary>
    public int Default { get; }

    /// <summary>The bounds of the partitions other than the default one.</summary>
    public IReadOnlyList<BoundValue[]> Bounds => _bounds;

    public static PartitionMap Of(CatalogImage catalog, long parent) => (PartitionMap)catalog.GetDerived((typeof(PartitionMap), parent),
        static (_, each) => new PartitionMap(each.Table, each.Catalog.PartitionsOf(each.Table)),
        (Catalog: catalog, Table: catalog.GetTable(parent)));

    public static (long Modulus, long Remainder) HashOf(BoundValue[] bound) => (bound[0].Value.Integer, bound[1].Value.Integer);

    public SqlType TypeOfBound(int position) => Parent.Strategy == PartitionStrategy.Hash ? SqlTypes.Int8 : Types[position % Types.Length];

    public BoundValue[] Decode(IReadOnlyList<BoundDatum> bound) => [.. bound.Select((each, i) =>
        new BoundValue(each.Infinity, each.Stored is null ? SqlValue.Null : StoredValue.Read(each.Stored, TypeOfBound(i))))];

    /// <summary>Returns the position of the partition that holds a key, or -1 if there is none.</summary>
    public int Find(ReadOnlySpan<SqlValue> key)
    {
        if (Parent.Strategy == PartitionStrategy.Hash)
        {
            ulong hash = PartitionHash.Of(_hashes, key);
            foreach (long modulus in _moduli)
            {
                if (_byRemainder.TryGetValue((modulus, (long)(hash % (ulong)modulus)), out int partition))
                    return partition;
            }

            return -1;
        }

        foreach (SqlValue value in key)
        {
            if (value.IsNull)
                return _ofNull >= 0 ? _ofNull : Default;
        }

        int at = CountBefore(key, rest: -1);
        return Parent.Strategy == PartitionStrategy.List
            ? at < _listed.Length && Types[0].Format.Compare(_listed[at].Value, key[0]) == 0 ? _listed[at].Partition : Default
            : at < _bounds.Length && Compare(Lower(at), key, rest: 1) < 0 ? at : Default;
    }

    /// <summary>Marks the list or range partitions that may have keys between two places. No value of them may be NULL.</summary>
    public void Mark(ReadOnlySpan<SqlValue> low, int lowRest, ReadOnlySpan<SqlValue> high, int highRest, bool[] marks)
    {
        // Rows with NULL in a column without a condition are in the default partition.
        bool hasGap = Parent.Strategy == PartitionStrategy.List || Math.Max(low.Length, high.Length) < Types.Length;
        int first = CountBefore(low, lowRest), at = first;
        if (Parent.Strategy == PartitionStrategy.List)
        {
            for (int end = CountBefore(high, highRest); at < end; at++)
                marks[_listed[at].Partition] = true;
        }

        for (; Parent.Strategy == PartitionStrategy.Range && at < _bounds.Length && Compare(Lower(at), high, highRest) < 0; at++)
        {
            marks[at] = true;
            hasGap |= (at == first ? Compare(Lower(at), low, lowRest) : Compare(Lower(at), Upper(at - 1))) > 0;
        }

        if (Default >= 0 && (hasGap || at == first || Compare(Upper(at - 1), high, highRest) < 0))
            marks[Default] = true;
    }

    /// <summary>Returns a partition that shares keys with a bound, or null.</summary>
    public Table? FindOverlap(BoundValue[] bound) => Partitions.ElementAtOrDefault(bound.Length == 0 ? Default : Parent.Strategy switch
    {
        PartitionStrategy.List => bound.Select(each => Find([each.Value])).FirstOrDefault(found => found != Default, -1),
        PartitionStrategy.Range => Array.FindIndex(_bounds,
            other => Compare(other, bound.AsSpan(Types.Length)) < 0 && Compare(bound, other.AsSpan(Types.Length)) < 0),
        _ => Array.FindIndex(_bounds, other =>
            (HashOf(other).Remainder - HashOf(bound).Remainder) % Math.Min(HashOf(other).Modulus, HashOf(bound).Modulus) == 0),
    });

    /// <summary>Compares the range bounds at the start of two spans.</summary>
    public int Compare(ReadOnlySpan<BoundValue> left, ReadOnlySpan<BoundValue> right)
    {
        for (int i = 0; i < Types.Length; i++)
        {
            if (left[i].Infinity != 0 || right[i].Infinity != 0)
                return left[i].Infinity - right[i].Infinity;
            if (Types[i].Format.Compare(left[i].Value, right[i].Value) is not 0 and int order)
                return order;
        }

        return 0;
    }

    private int Compare(ReadOnlySpan<BoundValue> bound, ReadOnlySpan<SqlValue> prefix, int rest)
    {
        for (int i = 0; i < prefix.Length; i++)
        {
            if ((bound[i].Infinity != 0 ? bound[i].Infinity : Types[i].Format.Compare(bound[i].Value, prefix[i])) is not 0 and int order)
                return order;
        }

        return (prefix.Length < Types.Length ? bound[prefix.Length].Infinity : -1) - rest;
    }

    private ReadOnlySpan<BoundValue> Lower(int partition) => _bounds[partition];

    private ReadOnlySpan<BoundValue> Upper(int partition) => _bounds[partition].AsSpan(Types.Length);

    /// <summary>Returns the number of listed values, or of whole ranges, that lie before a place.</summary>
    private int CountBefore(ReadOnlySpan<SqlValue> prefix, int rest)
    {
        bool isList = Parent.Strategy == PartitionStrategy.List;
        int low = 0;
        for (int high = isList ? _listed.Length : _bounds.Length; low < high;)
        {
            int middle = low + ((high - low) / 2);
            bool isBefore = !isList ? Compare(Upper(middle), prefix, rest) <= 0
                : (prefix.IsEmpty ? 0 : Types[0].Format.Compare(_listed[middle].Value, prefix[0])) is not 0 and int order
                    ? order < 0 : rest > 0;
            (low, high) = isBefore ? (middle + 1, high) : (low, middle);
        }

        return low;
    }

    private int CompareBounds(BoundValue[] left, BoundValue[] right)
    {
        if (left.Length == 0 || right.Length == 0)
            return right.Length - left.Length;
        if (Parent.Strategy != PartitionStrategy.List)
            return Parent.Strategy == PartitionStrategy.Hash ? HashOf(left).CompareTo(HashOf(right)) : Compare(left, right);
        return Compare([LeastOf(left)], [LeastOf(right)]);

        BoundValue LeastOf(BoundValue[] list) => list.Select(static each => each.Value.IsNull ? each with { Infinity = 1 } : each)
            .Aggregate((least, each) => Compare([each], [least]) < 0 ? each : least);
    }
}
