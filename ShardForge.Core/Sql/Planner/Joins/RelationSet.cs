using System.Numerics;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>A bit set of the relations of one <see cref="JoinGraph"/>.</summary>
internal readonly record struct RelationSet(BigInteger Bits)
{
    public bool IsEmpty => Bits.IsZero;

    public static RelationSet Of(int number) => new(BigInteger.One << number);

    public static RelationSet operator |(RelationSet left, RelationSet right) => new(left.Bits | right.Bits);

    public static RelationSet operator &(RelationSet left, RelationSet right) => new(left.Bits & right.Bits);

    public RelationSet Without(RelationSet other) => new(Bits & ~other.Bits);

    public bool Contains(RelationSet other) => (Bits & other.Bits) == other.Bits;
}
