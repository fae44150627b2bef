using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;
using ShardForge.Sql.Types.Embeddings;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>A short code for a point's offset from the centre of its list, from which distances are estimated.</summary>
/// <remarks>
/// This is RaBitQ (Gao and Long, SIGMOD 2024) with 2 or 4 bits for each dimension. The offset r is rounded to a grid point g. For any y,
/// <c>(g·y) (r·r) / (g·r)</c> estimates <c>r·y</c> without bias, and with a known deviation. The points have been rotated at random, so
/// that holds for any data, and nothing is trained.
/// <code>
/// code   | r·r | r·centre | (r·r) / (g·r) | deviation for a y of length 1 | block … |       four little-endian floats
/// block  | 32 bytes |         the lowest bits of the bytes hold 32 consecutive dimensions, the next bits the next 32, and so on
/// </code></remarks>
internal static class VectorCode
{
    private const int HeaderBytes = 16, BlockBytes = 32;

    public static int BytesOf(int length, int bits) => HeaderBytes + (length * bits / 8);

    /// <summary>Returns the squared distance of the encoded point from its centre.</summary>
    public static float SquaredOffsetOf(ReadOnlySpan<byte> code) => MemoryMarshal.Read<float>(code);

    /// <summary>Returns the squared distance up to which a point that another CPU has computed may be the same.</summary>
    public static float RoundingOf(float[] point) => (1e-9f * VectorMath.Dot(point, point)) + 1e-30f;

    [SkipLocalsInit]
    public static void Write(Span<byte> code, float[] point, float[] centre, int bits)
    {
        Span<float> offset = stackalloc float[point.Length], grid = stackalloc float[point.Length];
        Span<byte> cells = stackalloc byte[point.Length];
        TensorPrimitives.Subtract(point, centre, offset);
        float square = VectorMath.Dot(offset, offset), middle = MiddleOf(bits);

        // These are the best steps of a uniform grid for normally distributed numbers (Max, 1960).
        float step = (bits == 2 ? 0.996f : 0.335f) * MathF.Sqrt(square / point.Length);
        Quantize(offset, step > 0 ? 1 / step : 0, middle, top: 2 * middle, grid, cells);
        Span<Vector256<uint>> blocks = MemoryMarshal.Cast<byte, Vector256<uint>>(code[HeaderBytes..]);
        blocks.Clear();
        for (int i = 0; i < cells.Length / BlockBytes; i++)
            blocks[i * bits / 8] |= Vector256.Create<byte>(cells[(i * BlockBytes)..]).AsUInt32() << (i * bits % 8);
        float factor = step > 0 ? square / VectorMath.Dot(grid, offset) : 0;
        float deviation = MathF.Sqrt(Math.Max((factor * factor * VectorMath.Dot(grid, grid)) - square, 0) / point.Length);
        MemoryMarshal.AsBytes<float>([square, VectorMath.Dot(offset, centre), factor, deviation]).CopyTo(code);
    }

    private static float MiddleOf(int bits) => ((1 << bits) - 1) / 2f;

    /// <summary>Rounds scaled numbers to cells from 0 to the top, with zero in the middle. The grid gets the rounded numbers.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void Quantize(ReadOnlySpan<float> numbers, float scale, float middle, float top, Span<float> grid, Span<byte> cells)
    {
        ReadOnlySpan<Vector256<float>> sources = MemoryMarshal.Cast<float, Vector256<float>>(numbers);
        Span<Vector256<float>> grids = MemoryMarshal.Cast<float, Vector256<float>>(grid);
        Span<long> targets = MemoryMarshal.Cast<byte, long>(cells);
        for (int i = 0; i < sources.Length; i++)
        {
            Vector256<float> rounded =
                Vector256.ClampNative(Vector256.Round((sources[i] * scale) + Vector256.Create(middle)), default, Vector256.Create(top));
            grids[i] = rounded - Vector256.Create(middle);
            Vector256<uint> words = Vector256.ConvertToInt32Native(rounded).AsUInt32();
            Vector128<ushort> halves = Vector128.Narrow(words.GetLower(), words.GetUpper());
            targets[i] = Vector128.Narrow(halves, halves).AsInt64().ToScalar();
        }
    }

    /// <summary>Estimates the scores of codes: their squared distances from a point, or their negative inner products with it.</summary>
    internal sealed class Estimator(float[] point, bool isOfProducts)
    {
        private const float VagueDeviations = 6;

        // The point's offset from the centre is rounded to signed bytes, which adds far less error than the codes have.
        private readonly float[] _offset = new float[point.Length];
        private readonly byte[] _steps = new byte[point.Length];
        private float _ofCentre, _length, _step, _ofMiddle;
        private int _bits;

        /// <summary>Prepares for the codes of a list.</summary>
        [MethodImpl(MethodImplOptions.AggressiveOptimization)]
        public void Enter(float[] centre, int bits)
        {
            ReadOnlySpan<Vector256<float>> points = MemoryMarshal.Cast<float, Vector256<float>>(point.AsSpan());
            ReadOnlySpan<Vector256<float>> centres = MemoryMarshal.Cast<float, Vector256<float>>(centre.AsSpan());
            Span<Vector256<float>> offsets = MemoryMarshal.Cast<float, Vector256<float>>(_offset.AsSpan());
            for (int i = 0; i < offsets.Length; i++)
                offsets[i] = points[i] - centres[i];
            float square = VectorMath.Dot(_offset, _offset);
            (_ofCentre, _length) = (isOfProducts ? -VectorMath.Dot(point, centre) : square, MathF.Sqrt(square));

            // After the rotation, hardly any number is more than four standard deviations from zero.
            _step = 4 * MathF.Sqrt(square / point.Length) / sbyte.MaxValue;
            Quantize(_offset, _step > 0 ? 1 / _step : 0, middle: 128, top: byte.MaxValue, _offset, _steps);
            foreach (ref Vector256<byte> steps in MemoryMarshal.Cast<byte, Vector256<byte>>(_steps.AsSpan()))
                steps ^= Vector256.Create((byte)128);
            Vector256<float> sum = default;
            foreach (Vector256<float> rounded in offsets)
                sum += rounded;
            (_ofMiddle, _bits) = (MiddleOf(bits) * Vector256.Sum(sum), bits);
        }

        public float ScoreExactly(float[] other) => isOfProducts ? -VectorMath.Dot(point, other) : VectorMath.SquaredDistance(point, other);

        /// <summary>Whether a code with this estimated score is so near that the error is a large part of its distance.</summary>
        public bool IsVague(ReadOnlySpan<byte> code, float score)
        {
            ReadOnlySpan<float> header = MemoryMarshal.Cast<byte, float>(code[..HeaderBytes]);
            float square = isOfProducts ? (_length * _length) + header[0] + (2 * (score - _ofCentre + header[1])) : score;
            return square < VagueDeviations * 2 * header[3] * _length;
        }

        /// <summary>Returns the estimated score, lowered by some standard deviations.</summary>
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public float Score(ReadOnlySpan<byte> code, float deviations)
        {
            ReadOnlySpan<float> header = MemoryMarshal.Cast<byte, float>(code[..HeaderBytes]);
            int cells = _bits == 2 ? Multiply(code[HeaderBytes..], _steps, bits: 2) : Multiply(code[HeaderBytes..], _steps, bits: 4);
            float product = (header[2] * _step * (cells - _ofMiddle)) + (deviations * header[3] * _length);
            return _ofCentre + (isOfProducts ? -header[1] - product : header[0] - (2 * product));
        }

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        private static int Multiply(ReadOnlySpan<byte> blocks, ReadOnlySpan<byte> steps, int bits)
        {
            // Slicing checks the length once, so that the loop needs no checks.
            ref byte step = ref MemoryMarshal.GetReference(steps[..(blocks.Length * (8 / bits))]);
            Vector256<ushort> mask = Vector256.Create((byte)((1 << bits) - 1)).AsUInt16();
            Vector256<int> sum = default;
            foreach (Vector256<ushort> block in MemoryMarshal.Cast<byte, Vector256<ushort>>(blocks))
            {
                Vector256<short> pairs = MultiplyPairs(block & mask, ref step, 0) + MultiplyPairs((block >> bits) & mask, ref step, 1);
                if (bits == 2)
                    pairs += MultiplyPairs((block >> 4) & mask, ref step, 2) + MultiplyPairs((block >> 6) & mask, ref step, 3);
                sum += Avx2.IsSupported ? Avx2.MultiplyAddAdjacent(pairs, Vector256<short>.One)
                    : (pairs.AsInt32() << 16 >> 16) + (pairs.AsInt32() >> 16);
                step = ref Unsafe.Add(ref step, BlockBytes * (8 / bits));
            }

            return Vector256.Sum(sum);
        }

        // Multiplies 32 unsigned bytes by 32 signed ones, and adds each two neighbouring products.
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        private static Vector256<short> MultiplyPairs(Vector256<ushort> cells, ref byte steps, nuint group)
        {
            Vector256<short> signed = Vector256.LoadUnsafe(ref steps, group * BlockBytes).AsInt16();
            return Avx2.IsSupported ? Avx2.MultiplyAddAdjacent(cells.AsByte(), signed.AsSByte())
                : ((cells << 8 >> 8).AsInt16() * (signed << 8 >> 8)) + ((cells >> 8).AsInt16() * (signed >> 8));
        }
    }
}
