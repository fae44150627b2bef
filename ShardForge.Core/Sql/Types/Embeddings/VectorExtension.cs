using System.Buffers;
using System.Numerics.Tensors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Indexing;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Embeddings.EmbeddingFormat;

namespace ShardForge.Sql.Types.Embeddings;

/// <summary>The extension vector (pgvector): the types <c>vector</c> and <c>halfvec</c>, with their distances and arithmetic.</summary>
internal static class VectorExtension
{
    public const string Name = "vector";

    public static readonly SqlType Vector = Define("vector", 15_030, isHalf: false);

    private static readonly SqlType s_halfvec = Define("halfvec", 15_032, isHalf: true);
    private static readonly SqlType[] s_types = [Vector, s_halfvec];
    private static readonly SqlType[] s_elements = [SqlTypes.Int4, SqlTypes.Float4, SqlTypes.Float8, SqlTypes.Numeric];

    private delegate double Distance(ReadOnlySpan<float> left, ReadOnlySpan<float> right);

    private delegate void Arithmetic(ReadOnlySpan<float> left, ReadOnlySpan<float> right, Span<float> result);

    public static BuiltInExtension Extension { get; } = new(Name, "0.8.1", "vector data type and ivfflat and hnsw access methods", AddTo)
    {
        Types = s_types,
        Casts =
        [
            new(Vector, s_halfvec, CastContext.Implicit, static (arguments, _) => FormatOf(s_halfvec).Create(NumbersOf(arguments[0]))),
            new(s_halfvec, Vector, CastContext.Assignment, static (arguments, _) => arguments[0]),
            new(Vector, SqlTypes.Float4.Array, CastContext.Implicit, ToArray),
            new(s_halfvec, SqlTypes.Float4.Array, CastContext.Assignment, ToArray),
            .. from type in s_types
               from element in s_elements
               select new SqlCast(element.Array, type, CastContext.Assignment, FromArray(element, FormatOf(type))),
        ],
        OperatorClasses =
        [
            .. s_types.Select(static type => new ExtensionOperatorClass($"{type.Name}_ops", "btree", type, IsDefault: true)),
            .. OperatorClasses.All.Where(static each => each.Extension == Name).Select(static each =>
                new ExtensionOperatorClass(each.Name, each.Method, each.Type == Vector.Name ? Vector : s_halfvec, each.IsDefault)),
        ],
    };

    public static SqlValue ToVector(ReadOnlySpan<float> numbers) => FormatOf(Vector).Create(numbers);

    private static SqlType Define(string name, uint oid, bool isHalf) =>
        BuiltInExtension.DefineType(name, oid, new EmbeddingFormat(name, isHalf));

    private static EmbeddingFormat FormatOf(SqlType type) => (EmbeddingFormat)type.Format;

    private static void AddTo(FunctionCatalog table)
    {
        foreach (SqlType type in s_types)
        {
            ComparisonFunctions.AddWithFunctions(table, type);
            AddDistances(table, FormatOf(type));
            AddArithmetic(table, FormatOf(type));
            AddParts(table, FormatOf(type));
            VectorAggregates.AddTo(table, FormatOf(type));
        }

        // These are the casts under their names. The second argument is a type modifier.
        foreach (SqlCast cast in Extension.Casts)
        {
            (SqlType source, SqlType target) = (cast.Source, cast.Target);
            string name = $"{(source.IsArray ? "array" : source.Name)}_to_{(target.Element ?? target).Name}";
            table.Add($"{name}({source.Name}, int4, bool) {target.Name}",
                (arguments, context) => Fit(cast.Body!(arguments, context), target.IsArray ? -1 : (int)arguments[1].Integer));
        }

        table.AddWithOperator("<~>", "hamming_distance(bit, bit) float8",
            static (arguments, _) => SqlValue.From((double)CountBits(arguments).Different));
        table.AddWithOperator("<%>", "jaccard_distance(bit, bit) float8", static (arguments, _) =>
            SqlValue.From(CountBits(arguments) is ( > 0 and var shared, var different) ? 1 - ((double)shared / (shared + different)) : 1.0));
    }

    private static void AddDistances(FunctionCatalog table, EmbeddingFormat format)
    {
        Add("<->", "l2_distance", static (left, right) => Math.Sqrt(VectorMath.SquaredDistance(left, right)));
        Add("<#>", $"{format.Name}_negative_inner_product", static (left, right) => -VectorMath.Dot(left, right));
        Add("<=>", "cosine_distance", VectorMath.CosineDistance);
        Add("<+>", "l1_distance", static (left, right) => VectorMath.TaxicabDistance(left, right));
        Add(null, "inner_product", static (left, right) => VectorMath.Dot(left, right));
        Add(null, $"{format.Name}_l2_squared_distance", static (left, right) => VectorMath.SquaredDistance(left, right));
        Add(null, $"{format.Name}_spherical_distance",
            static (left, right) => Math.Acos(Math.Clamp(VectorMath.Dot(left, right), -1, 1)) / Math.PI);

        void Add(string? symbol, string name, Distance distance)
        {
            string signature = $"{name}({format.Name}, {format.Name}) float8";
            if (symbol is null)
                table.Add(signature, Compute);
            else
                table.AddWithOperator(symbol, signature, Compute);

            SqlValue Compute(ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
            {
                RequireSameDimensions(format, arguments[0], arguments[1]);
                return SqlValue.From(distance(NumbersOf(arguments[0]), NumbersOf(arguments[1])));
            }
        }
    }

    private static void AddArithmetic(FunctionCatalog table, EmbeddingFormat format)
    {
        Add("+", "add", (arguments, _) => Sum(format, arguments[0], arguments[1]));
        Add("-", "sub", (arguments, _) => Combine(format, arguments[0], arguments[1], TensorPrimitives.Subtract));
        Add("*", "mul", (arguments, _) =>
        {
            SqlValue product = Combine(format, arguments[0], arguments[1], TensorPrimitives.Multiply);
            ReadOnlySpan<float> numbers = NumbersOf(product), left = NumbersOf(arguments[0]), right = NumbersOf(arguments[1]);
            for (int i = 0; i < numbers.Length; i++)
            {
                if (numbers[i] == 0 && left[i] != 0 && right[i] != 0)
                    throw new SqlException(SqlState.NumberOutOfRange, "value out of range: underflow");
            }

            return product;
        });
        Add("||", "concat", (arguments, _) => format.Create([.. NumbersOf(arguments[0]), .. NumbersOf(arguments[1])]));

        void Add(string symbol, string name, FunctionBody body) =>
            table.AddWithOperator(symbol, $"{format.Name}_{name}({format.Name}, {format.Name}) {format.Name}", body);
    }

    private static void AddParts(FunctionCatalog table, EmbeddingFormat format)
    {
        string type = format.Name;
        table.Add($"vector_dims({type}) int4", static (arguments, _) => Cell.Number(NumbersOf(arguments[0]).Length));
        table.Add($"{(format.IsHalf ? "l2" : "vector")}_norm({type}) float8",
            static (arguments, _) => SqlValue.From(VectorMath.Norm(NumbersOf(arguments[0]))));
        table.Add($"l2_normalize({type}) {type}", (arguments, _) =>
        {
            double norm = VectorMath.Norm(NumbersOf(arguments[0]));
            return format.Create(Array.ConvertAll(NumbersOf(arguments[0]).ToArray(), each => norm > 0 ? (float)(each / norm) : 0));
        });
        table.Add($"binary_quantize({type}) bit", static (arguments, _) =>
            SqlValue.From(new string(Array.ConvertAll(NumbersOf(arguments[0]).ToArray(), static each => each > 0 ? '1' : '0'))));
        table.Add($"subvector({type}, int4, int4) {type}", (arguments, _) =>
        {
            ReadOnlySpan<float> numbers = NumbersOf(arguments[0]);
            long start = Math.Max(arguments[1].Integer - 1, 0);
            long end = Math.Min(arguments[1].Integer - 1 + arguments[2].Integer, numbers.Length);
            return format.Create(start < end ? numbers[(int)start..(int)end] : []);
        });
        table.Add($"{type}_send({type}) bytea", (arguments, _) =>
        {
            ArrayBufferWriter<byte> bytes = new();
            format.Write(arguments[0], bytes);
            return SqlValue.From(bytes.WrittenSpan.ToArray());
        });
    }

    public static SqlValue Sum(EmbeddingFormat format, SqlValue left, SqlValue right) => Combine(format, left, right, TensorPrimitives.Add);

    private static SqlValue Combine(EmbeddingFormat format, SqlValue left, SqlValue right, Arithmetic compute)
    {
        RequireSameDimensions(format, left, right);
        SqlValue result = format.Allocate(NumbersOf(left).Length, out Span<float> numbers);
        compute(NumbersOf(left), NumbersOf(right), numbers);
        format.Round(numbers);
        return TensorPrimitives.IsFiniteAll<float>(numbers) ? result
            : throw new SqlException(SqlState.NumberOutOfRange, "value out of range: overflow");
    }

    private static void RequireSameDimensions(EmbeddingFormat format, SqlValue left, SqlValue right)
    {
        if (left.Bytes.Length != right.Bytes.Length)
        {
            throw new SqlException(SqlState.DataException,
                $"different {format.Name} dimensions {NumbersOf(left).Length} and {NumbersOf(right).Length}");
        }
    }

    private static (int Shared, int Different) CountBits(ReadOnlySpan<SqlValue> arguments)
    {
        (string left, string right) = (arguments[0].Text, arguments[1].Text);
        if (left.Length != right.Length)
            throw new SqlException(SqlState.DataException, $"different bit lengths {left.Length} and {right.Length}");
        (int shared, int different) = (0, 0);
        for (int i = 0; i < left.Length; i++)
            (shared, different) = (shared + (left[i] & right[i] & 1), different + (left[i] ^ right[i]));
        return (shared, different);
    }

    private static SqlValue ToArray(ReadOnlySpan<SqlValue> arguments, EvaluationContext context) => SqlValue.From(
        SqlArray.Of(SqlTypes.Float4, Array.ConvertAll(NumbersOf(arguments[0]).ToArray(), static each => SqlValue.From((double)each))));

    private static FunctionBody FromArray(SqlType element, EmbeddingFormat format)
    {
        FunctionBody? toReal = element == SqlTypes.Float4 || element == SqlTypes.Float8 ? null
            : Casts.All().First(cast => cast.Source == element && cast.Target == SqlTypes.Float4).Body;
        return (arguments, context) =>
        {
            SqlArray array = arguments[0].Array;
            if (array.Lengths.Length > 1)
                throw new SqlException(SqlState.DataException, "array must be 1-D");
            if (Array.Exists(array.Elements, static each => each.IsNull))
                throw new SqlException(SqlState.NullNotAllowed, "array must not contain nulls");
            return format.Create(Array.ConvertAll(array.Elements, each => (float)(toReal?.Invoke([each], context) ?? each).Float));
        };
    }
}
