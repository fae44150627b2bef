using Google.Protobuf;
using Google.Protobuf.Reflection;
using Grpc.Core;

namespace ShardForge.TiKv.Calls;

/// <summary>Converts between messages and bytes, and refuses a request that is malformed or has too many elements.</summary>
/// <remarks>
/// An empty element of a list takes two bytes on the wire and fifty or more in memory, so the size of a message does not limit the cost of
/// parsing it. The elements of a large message are therefore counted first.
/// </remarks>
internal static class Marshalling
{
    private const int ElementsMax = 131_072;

    public static Marshaller<T> Create<T>()
        where T : IMessage<T>, new()
    {
        MessageParser<T> parser = new MessageParser<T>(static () => new T()).WithDiscardUnknownFields(true);
        return Marshallers.Create<T>(Write, context => Read(parser, context));
    }

    private static void Write<T>(T message, SerializationContext context)
        where T : IMessage<T>
    {
        context.SetPayloadLength(message.CalculateSize());
        message.WriteTo(context.GetBufferWriter());
        context.Complete();
    }

    private static T Read<T>(MessageParser<T> parser, DeserializationContext context)
        where T : IMessage<T>, new()
    {
        try
        {
            if (context.PayloadLength <= 2 * ElementsMax)
                return parser.ParseFrom(context.PayloadAsReadOnlySequence());
            byte[] payload = context.PayloadAsNewBuffer();
            return CountElements(payload, 0, payload.Length, new T().Descriptor) <= ElementsMax ? parser.ParseFrom(payload)
                : throw new RpcException(new Status(StatusCode.ResourceExhausted,
                    "The request has more than 131,072 keys, ranges and other elements. Nothing was written. Send smaller batches."));
        }
        catch (InvalidProtocolBufferException error)
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument, $"The request is malformed: {error.Message}"));
        }
    }

    /// <summary>Counts nested messages and list elements until the limit is passed. No message type of the protocol is recursive.</summary>
    private static int CountElements(byte[] payload, int start, int length, MessageDescriptor type)
    {
        int count = 0;
        using CodedInputStream input = new(payload, start, length);
        for (uint tag = input.ReadTag(); tag != 0 && count <= ElementsMax; tag = input.ReadTag())
        {
            int begin = (int)input.Position;
            input.SkipLastField();
            int end = (int)input.Position;
            FieldDescriptor? field = type.FindFieldByNumber(WireFormat.GetTagFieldNumber(tag));
            if (field?.FieldType == FieldType.Message && WireFormat.GetTagWireType(tag) == WireFormat.WireType.LengthDelimited)
            {
                using CodedInputStream nested = new(payload, begin, end - begin);
                int nestedLength = nested.ReadLength();
                count += 1 + CountElements(payload, end - nestedLength, nestedLength, field.MessageType);
            }
            else if (field is { IsRepeated: true })
            {
                // Numbers are packed into one field, and eight of them take about the memory of one other element.
                count += field.FieldType == FieldType.Bytes ? 1 : 1 + ((end - begin) / 8);
            }
        }

        return count;
    }
}
