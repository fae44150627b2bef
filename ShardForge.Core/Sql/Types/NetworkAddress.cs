using System.Buffers.Binary;
using System.Net;
using System.Numerics;

namespace ShardForge.Sql.Types;

/// <summary>
/// An <c>inet</c> or <c>cidr</c> value: an address of <paramref name="Width"/> bits (32 or 128), of which the first
/// <paramref name="Prefix"/> bits are the network part.
/// </summary>
/// <remarks>A <c>SqlValue</c> holds the bytes <c>width | network | prefix | address</c>, which sort in PostgreSQL's order.</remarks>
internal readonly record struct NetworkAddress(int Width, UInt128 Address, int Prefix)
{
    public UInt128 AllBits => UInt128.MaxValue >> (128 - Width);

    public UInt128 HostMask => Prefix == Width ? 0 : AllBits >> Prefix;

    public NetworkAddress Network => this with { Address = Address & ~HostMask };

    public byte[] Bytes
    {
        get
        {
            byte[] bytes = new byte[16];
            BinaryPrimitives.WriteUInt128BigEndian(bytes, Address);
            return bytes[^(Width / 8)..];
        }
    }

    public string Host => new IPAddress(Bytes).ToString();

    public static NetworkAddress Of(ReadOnlySpan<byte> address, int prefix) =>
        new(address.Length * 8, (UInt128)new BigInteger(address, isUnsigned: true, isBigEndian: true), prefix);

    public static NetworkAddress Of(SqlValue value) =>
        Of(value.Bytes.AsSpan(2 + (value.Bytes[0] / 8)), value.Bytes[1 + (value.Bytes[0] / 8)]);

    public SqlValue ToValue() => SqlValue.From((byte[])[(byte)Width, .. Network.Bytes, (byte)Prefix, .. Bytes]);

    public bool Contains(NetworkAddress other) => Prefix <= other.Prefix && (other with { Prefix = Prefix }).Network == Network;

    public override string ToString() => $"{Host}/{Prefix}";
}
