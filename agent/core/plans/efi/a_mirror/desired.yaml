esp: {number: 1, start: 2048, size: 4194304, uuid: 0a1b2c3d-4e5f-6071-8293-a4b5c6d7e8f9}
mirror: {number: 1, start: 2048, size: 4194304, uuid: bbbbbbbb-4e5f-6071-8293-a4b5c6d7e8f9}
