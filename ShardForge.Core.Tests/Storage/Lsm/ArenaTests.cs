using NUnit.Framework;
using ShardForge.Storage.Lsm.Memtables;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests the native memory of memtables. Small arenas share a chunk in pieces, and no two arenas overlap.</summary>
internal sealed unsafe class ArenaTests
{
    [Test]
    public void Pieces_of_one_chunk_are_shared_and_returned_as_a_whole_chunk()
    {
        using NativeChunkPool pool = new(4);
        nint[] pieces = [.. Enumerable.Range(0, 9).Select(_ => (nint)pool.RentPiece())];
        nint[] chunks = [.. pieces.Select(static piece => piece & ~(nint)(NativeChunkPool.ChunkBytes - 1))];
        Assert.That(pieces, Is.Unique);
        Assert.That(chunks[..8].Distinct().Count(), Is.EqualTo(1), "a chunk has eight pieces");
        Assert.That(chunks[8], Is.Not.EqualTo(chunks[0]));

        pool.ReturnPiece((byte*)pieces[3]);
        Assert.That((nint)pool.RentPiece(), Is.EqualTo(pieces[3]).Or.Not.AnyOf(pieces), "a free piece, never one that is held");
        foreach (nint piece in pieces[..8])
            pool.ReturnPiece((byte*)piece);
        Assert.That((nint)pool.Rent(), Is.EqualTo(chunks[0]), "whole again");
        pool.Return((byte*)chunks[0]);
        pool.ReturnPiece((byte*)pieces[8]);
    }

    [Test]
    public void Many_small_arenas_reserve_little_more_than_they_use_and_do_not_overlap()
    {
        using NativeChunkPool pool = new(64);
        Random random = new(3);
        List<(Arena Arena, List<(nint At, int Bytes, byte Mark)> Blocks)> arenas = [.. Enumerable.Range(0, 24).Select(
            _ => (new Arena(pool), new List<(nint, int, byte)>()))];
        for (int step = 0; step < 60_000; step++)
        {
            int which = random.Next(arenas.Count);
            int bytes = random.Next(100) == 0 ? random.Next(1, 100_000) : random.Next(1, 2_000);
            byte mark = (byte)random.Next(256);
            byte* at = random.Next(2) == 0 ? arenas[which].Arena.Allocate(bytes) : arenas[which].Arena.AllocateAligned(bytes, 64);
            new Span<byte>(at, bytes).Fill(mark);
            arenas[which].Blocks.Add(((nint)at, bytes, mark));
            if (random.Next(500) == 0)
            {
                Check(arenas[which].Blocks);
                arenas[which].Arena.Dispose();
                arenas[which] = (new Arena(pool), []);
            }
        }

        foreach ((Arena arena, List<(nint At, int Bytes, byte Mark)> blocks) in arenas)
        {
            Check(blocks);
            Assert.That(arena.AllocatedBytes - arena.UsedBytes,
                Is.LessThanOrEqualTo(arena.AllocatedBytes > 3 * NativeChunkPool.ChunkBytes ? NativeChunkPool.ChunkBytes
                : NativeChunkPool.PieceBytes));
            arena.Dispose();
        }

        static void Check(List<(nint At, int Bytes, byte Mark)> blocks)
        {
            foreach ((nint at, int bytes, byte mark) in blocks)
                Assert.That(new ReadOnlySpan<byte>((void*)at, bytes).IndexOfAnyExcept(mark), Is.EqualTo(-1));
        }
    }
}
